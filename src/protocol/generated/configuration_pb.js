// Generated from configuration.proto by `npm run generate`. Do not edit.
const descriptor = {
 "nested": {
  "stockade": {
   "nested": {
    "v1": {
     "nested": {
      "Configuration": {
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "voters": {
         "rule": "repeated",
         "type": "string",
         "id": 2
        },
        "votersOutgoing": {
         "rule": "repeated",
         "type": "string",
         "id": 3,
         "protoName": "voters_outgoing"
        },
        "learners": {
         "rule": "repeated",
         "type": "string",
         "id": 4
        },
        "learnersNext": {
         "rule": "repeated",
         "type": "string",
         "id": 5,
         "protoName": "learners_next"
        },
        "autoLeave": {
         "type": "bool",
         "id": 6,
         "protoName": "auto_leave"
        },
        "context": {
         "type": "bytes",
         "id": 7
        }
       }
      },
      "Member": {
       "fields": {
        "name": {
         "type": "string",
         "id": 1
        },
        "storeId": {
         "type": "string",
         "id": 2,
         "protoName": "store_id"
        },
        "keyPin": {
         "type": "string",
         "id": 3,
         "protoName": "key_pin"
        },
        "peerAddress": {
         "type": "string",
         "id": 4,
         "protoName": "peer_address"
        },
        "apiUrl": {
         "type": "string",
         "id": 5,
         "protoName": "api_url"
        },
        "readReplica": {
         "type": "bool",
         "id": 6,
         "protoName": "read_replica"
        }
       }
      },
      "Grant": {
       "fields": {
        "name": {
         "type": "string",
         "id": 1
        },
        "publicKey": {
         "type": "string",
         "id": 2,
         "protoName": "public_key"
        },
        "expiresMs": {
         "type": "uint64",
         "id": 3,
         "protoName": "expires_ms"
        },
        "readReplica": {
         "type": "bool",
         "id": 4,
         "protoName": "read_replica"
        },
        "usedMs": {
         "type": "uint64",
         "id": 5,
         "protoName": "used_ms"
        },
        "usedFrom": {
         "type": "string",
         "id": 6,
         "protoName": "used_from"
        }
       }
      },
      "Tombstone": {
       "fields": {
        "name": {
         "type": "string",
         "id": 1
        },
        "storeId": {
         "type": "string",
         "id": 2,
         "protoName": "store_id"
        },
        "keyPin": {
         "type": "string",
         "id": 3,
         "protoName": "key_pin"
        }
       }
      },
      "Denied": {
       "fields": {
        "name": {
         "type": "string",
         "id": 1
        },
        "serial": {
         "type": "string",
         "id": 2
        },
        "issuer": {
         "type": "string",
         "id": 3
        },
        "deniedMs": {
         "type": "uint64",
         "id": 4,
         "protoName": "denied_ms"
        },
        "reason": {
         "type": "string",
         "id": 5
        },
        "keyPin": {
         "type": "string",
         "id": 6,
         "protoName": "key_pin"
        }
       }
      },
      "ClusterRecord": {
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "members": {
         "rule": "repeated",
         "type": "Member",
         "id": 2
        },
        "settings": {
         "type": "bytes",
         "id": 3
        },
        "grants": {
         "rule": "repeated",
         "type": "Grant",
         "id": 4
        },
        "tombstones": {
         "rule": "repeated",
         "type": "Tombstone",
         "id": 5
        },
        "denied": {
         "rule": "repeated",
         "type": "Denied",
         "id": 6
        },
        "users": {
         "type": "string",
         "id": 7
        },
        "origin": {
         "type": "ArchiveOrigin",
         "id": 8
        },
        "dataFormat": {
         "type": "uint32",
         "id": 9,
         "protoName": "data_format"
        },
        "joinSettings": {
         "type": "string",
         "id": 10,
         "protoName": "join_settings"
        },
        "firstStoreId": {
         "type": "string",
         "id": 11,
         "protoName": "first_store_id"
        }
       }
      },
      "ArchiveOrigin": {
       "fields": {
        "cluster": {
         "type": "string",
         "id": 1
        },
        "predecessor": {
         "type": "ArchivePosition",
         "id": 2
        },
        "isStarting": {
         "type": "bool",
         "id": 3,
         "protoName": "is_starting"
        }
       }
      },
      "ArchivePosition": {
       "fields": {
        "cluster": {
         "type": "string",
         "id": 1
        },
        "timeline": {
         "type": "uint32",
         "id": 2
        },
        "index": {
         "type": "uint64",
         "id": 3
        }
       }
      },
      "ClusterSettings": {
       "fields": {
        "version": {
         "type": "uint32",
         "id": 1
        },
        "foreignKeys": {
         "type": "bool",
         "id": 2,
         "protoName": "foreign_keys"
        },
        "keysUnasked": {
         "type": "bool",
         "id": 3,
         "protoName": "keys_unasked"
        },
        "readOnlyReplicas": {
         "type": "bool",
         "id": 4,
         "protoName": "read_only_replicas"
        }
       }
      }
     }
    }
   }
  }
 }
};
export const ConfigurationSchema = { descriptor, name: '.stockade.v1.Configuration' };
export const MemberSchema = { descriptor, name: '.stockade.v1.Member' };
export const GrantSchema = { descriptor, name: '.stockade.v1.Grant' };
export const TombstoneSchema = { descriptor, name: '.stockade.v1.Tombstone' };
export const DeniedSchema = { descriptor, name: '.stockade.v1.Denied' };
export const ClusterRecordSchema = { descriptor, name: '.stockade.v1.ClusterRecord' };
export const ArchiveOriginSchema = { descriptor, name: '.stockade.v1.ArchiveOrigin' };
export const ArchivePositionSchema = { descriptor, name: '.stockade.v1.ArchivePosition' };
export const ClusterSettingsSchema = { descriptor, name: '.stockade.v1.ClusterSettings' };
