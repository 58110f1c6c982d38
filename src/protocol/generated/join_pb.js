// Generated from join.proto by `npm run generate`. Do not edit.
const descriptor = {
 "nested": {
  "stockade": {
   "nested": {
    "v1": {
     "nested": {
      "JoinOffer": {
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "ca": {
         "type": "string",
         "id": 2
        }
       }
      },
      "JoinRequest": {
       "oneofs": {
        "_sqliteVersions": {
         "oneof": [
          "sqliteVersions"
         ]
        }
       },
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "cluster": {
         "type": "string",
         "id": 2
        },
        "name": {
         "type": "string",
         "id": 3
        },
        "storeId": {
         "type": "string",
         "id": 4,
         "protoName": "store_id"
        },
        "peerAddress": {
         "type": "string",
         "id": 5,
         "protoName": "peer_address"
        },
        "apiUrl": {
         "type": "string",
         "id": 6,
         "protoName": "api_url"
        },
        "peerRequest": {
         "type": "string",
         "id": 7,
         "protoName": "peer_request"
        },
        "httpsRequest": {
         "type": "string",
         "id": 8,
         "protoName": "https_request"
        },
        "probe": {
         "type": "bytes",
         "id": 9
        },
        "signature": {
         "type": "bytes",
         "id": 10
        },
        "sqliteVersions": {
         "type": "string",
         "id": 11,
         "protoName": "sqlite_versions",
         "options": {
          "proto3_optional": true
         }
        }
       }
      },
      "JoinResponse": {
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "peerCertificate": {
         "type": "string",
         "id": 2,
         "protoName": "peer_certificate"
        },
        "peerCa": {
         "type": "string",
         "id": 3,
         "protoName": "peer_ca"
        },
        "httpsCertificate": {
         "type": "string",
         "id": 4,
         "protoName": "https_certificate"
        },
        "clientCa": {
         "type": "string",
         "id": 5,
         "protoName": "client_ca"
        },
        "authFile": {
         "type": "string",
         "id": 6,
         "protoName": "auth_file"
        },
        "clusterRecord": {
         "type": "bytes",
         "id": 7,
         "protoName": "cluster_record"
        }
       }
      },
      "JoinRefusal": {
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "code": {
         "type": "string",
         "id": 2
        },
        "message": {
         "type": "string",
         "id": 3
        },
        "hint": {
         "type": "string",
         "id": 4
        }
       }
      }
     }
    }
   }
  }
 }
};
export const JoinOfferSchema = { descriptor, name: '.stockade.v1.JoinOffer' };
export const JoinRequestSchema = { descriptor, name: '.stockade.v1.JoinRequest' };
export const JoinResponseSchema = { descriptor, name: '.stockade.v1.JoinResponse' };
export const JoinRefusalSchema = { descriptor, name: '.stockade.v1.JoinRefusal' };
