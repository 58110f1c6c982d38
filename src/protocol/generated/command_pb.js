// Generated from command.proto by `npm run generate`. Do not edit.
const descriptor = {
 "nested": {
  "stockade": {
   "nested": {
    "v1": {
     "nested": {
      "Statements": {
       "fields": {
        "texts": {
         "rule": "repeated",
         "type": "string",
         "id": 1
        },
        "textIndexes": {
         "rule": "repeated",
         "type": "uint32",
         "id": 2,
         "protoName": "text_indexes"
        },
        "parameterCounts": {
         "rule": "repeated",
         "type": "uint32",
         "id": 3,
         "protoName": "parameter_counts"
        },
        "kinds": {
         "rule": "repeated",
         "type": "Kind",
         "id": 4
        },
        "integers": {
         "rule": "repeated",
         "type": "sint64",
         "id": 5
        },
        "reals": {
         "rule": "repeated",
         "type": "double",
         "id": 6
        },
        "strings": {
         "rule": "repeated",
         "type": "string",
         "id": 7
        },
        "blobs": {
         "rule": "repeated",
         "type": "bytes",
         "id": 8
        },
        "namings": {
         "rule": "repeated",
         "type": "Naming",
         "id": 9
        }
       },
       "nested": {
        "Kind": {
         "values": {
          "KIND_UNSPECIFIED": 0,
          "KIND_NULL": 1,
          "KIND_FALSE": 2,
          "KIND_TRUE": 3,
          "KIND_INTEGER": 4,
          "KIND_REAL": 5,
          "KIND_STRING": 6,
          "KIND_BLOB": 7
         }
        }
       }
      },
      "Naming": {
       "fields": {
        "statement": {
         "type": "uint32",
         "id": 1
        },
        "names": {
         "rule": "repeated",
         "type": "string",
         "id": 2
        },
        "places": {
         "rule": "repeated",
         "type": "uint32",
         "id": 3
        }
       }
      },
      "Idempotency": {
       "oneofs": {
        "_since": {
         "oneof": [
          "since"
         ]
        }
       },
       "fields": {
        "key": {
         "type": "string",
         "id": 1
        },
        "digest": {
         "type": "bytes",
         "id": 2
        },
        "render": {
         "type": "uint32",
         "id": 3
        },
        "since": {
         "type": "uint64",
         "id": 4,
         "options": {
          "proto3_optional": true
         }
        }
       }
      },
      "Interactive": {
       "fields": {
        "id": {
         "type": "string",
         "id": 1
        },
        "commits": {
         "type": "bool",
         "id": 2
        },
        "timeMs": {
         "type": "uint64",
         "id": 3,
         "protoName": "time_ms"
        },
        "seed": {
         "type": "bytes",
         "id": 4
        },
        "steps": {
         "rule": "repeated",
         "type": "bytes",
         "id": 5
        }
       }
      },
      "Command": {
       "oneofs": {
        "_foreignKeys": {
         "oneof": [
          "foreignKeys"
         ]
        },
        "_credentialId": {
         "oneof": [
          "credentialId"
         ]
        },
        "_clientAddress": {
         "oneof": [
          "clientAddress"
         ]
        },
        "_endsWithFailedTransaction": {
         "oneof": [
          "endsWithFailedTransaction"
         ]
        }
       },
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "transaction": {
         "type": "bool",
         "id": 2
        },
        "changesSchema": {
         "type": "bool",
         "id": 3,
         "protoName": "changes_schema"
        },
        "schemaIndex": {
         "type": "uint64",
         "id": 4,
         "protoName": "schema_index"
        },
        "user": {
         "type": "string",
         "id": 5
        },
        "requestId": {
         "type": "string",
         "id": 6,
         "protoName": "request_id"
        },
        "statements": {
         "type": "Statements",
         "id": 8
        },
        "idempotency": {
         "type": "Idempotency",
         "id": 9
        },
        "interactive": {
         "type": "Interactive",
         "id": 10
        },
        "foreignKeys": {
         "type": "bool",
         "id": 11,
         "protoName": "foreign_keys",
         "options": {
          "proto3_optional": true
         }
        },
        "credentialId": {
         "type": "string",
         "id": 12,
         "protoName": "credential_id",
         "options": {
          "proto3_optional": true
         }
        },
        "clientAddress": {
         "type": "string",
         "id": 13,
         "protoName": "client_address",
         "options": {
          "proto3_optional": true
         }
        },
        "endsWithFailedTransaction": {
         "type": "bool",
         "id": 16,
         "protoName": "ends_with_failed_transaction",
         "options": {
          "proto3_optional": true
         }
        }
       },
       "reserved": [
        [
         15,
         15
        ]
       ]
      },
      "Maintenance": {
       "oneofs": {
        "_user": {
         "oneof": [
          "user"
         ]
        },
        "_requestId": {
         "oneof": [
          "requestId"
         ]
        },
        "_credentialId": {
         "oneof": [
          "credentialId"
         ]
        },
        "_clientAddress": {
         "oneof": [
          "clientAddress"
         ]
        },
        "_erasesResults": {
         "oneof": [
          "erasesResults"
         ]
        },
        "_sqlite": {
         "oneof": [
          "sqlite"
         ]
        }
       },
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "kind": {
         "type": "Kind",
         "id": 2
        },
        "user": {
         "type": "string",
         "id": 3,
         "options": {
          "proto3_optional": true
         }
        },
        "requestId": {
         "type": "string",
         "id": 4,
         "protoName": "request_id",
         "options": {
          "proto3_optional": true
         }
        },
        "credentialId": {
         "type": "string",
         "id": 5,
         "protoName": "credential_id",
         "options": {
          "proto3_optional": true
         }
        },
        "clientAddress": {
         "type": "string",
         "id": 6,
         "protoName": "client_address",
         "options": {
          "proto3_optional": true
         }
        },
        "erasesResults": {
         "type": "bool",
         "id": 7,
         "protoName": "erases_results",
         "options": {
          "proto3_optional": true
         }
        },
        "sqlite": {
         "type": "string",
         "id": 8,
         "options": {
          "proto3_optional": true
         }
        }
       },
       "nested": {
        "Kind": {
         "values": {
          "KIND_UNSPECIFIED": 0,
          "KIND_VACUUM": 1,
          "KIND_OPTIMIZE": 2,
          "KIND_SWITCH_SQLITE": 3
         }
        }
       }
      }
     }
    }
   }
  }
 }
};
export const StatementsSchema = { descriptor, name: '.stockade.v1.Statements' };
export const Statements_Kind = {"UNSPECIFIED":0,"NULL":1,"FALSE":2,"TRUE":3,"INTEGER":4,"REAL":5,"STRING":6,"BLOB":7};
export const NamingSchema = { descriptor, name: '.stockade.v1.Naming' };
export const IdempotencySchema = { descriptor, name: '.stockade.v1.Idempotency' };
export const InteractiveSchema = { descriptor, name: '.stockade.v1.Interactive' };
export const CommandSchema = { descriptor, name: '.stockade.v1.Command' };
export const MaintenanceSchema = { descriptor, name: '.stockade.v1.Maintenance' };
export const Maintenance_Kind = {"UNSPECIFIED":0,"VACUUM":1,"OPTIMIZE":2,"SWITCH_SQLITE":3};
