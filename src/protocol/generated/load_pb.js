// Generated from load.proto by `npm run generate`. Do not edit.
const descriptor = {
 "nested": {
  "stockade": {
   "nested": {
    "v1": {
     "nested": {
      "LoadStepKind": {
       "values": {
        "LOAD_STEP_KIND_UNSPECIFIED": 0,
        "CHUNK": 1,
        "DATABASE": 2,
        "LOCK": 3,
        "ABANDON": 4
       }
      },
      "LoadStep": {
       "oneofs": {
        "_credentialId": {
         "oneof": [
          "credentialId"
         ]
        },
        "_clientAddress": {
         "oneof": [
          "clientAddress"
         ]
        }
       },
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "kind": {
         "type": "LoadStepKind",
         "id": 2
        },
        "load": {
         "type": "bytes",
         "id": 3
        },
        "bytes": {
         "type": "uint64",
         "id": 4
        },
        "digest": {
         "type": "bytes",
         "id": 5
        },
        "user": {
         "type": "string",
         "id": 6
        },
        "requestId": {
         "type": "string",
         "id": 7,
         "protoName": "request_id"
        },
        "data": {
         "type": "bytes",
         "id": 8
        },
        "baseIndex": {
         "type": "uint64",
         "id": 9,
         "protoName": "base_index"
        },
        "credentialId": {
         "type": "string",
         "id": 10,
         "protoName": "credential_id",
         "options": {
          "proto3_optional": true
         }
        },
        "clientAddress": {
         "type": "string",
         "id": 11,
         "protoName": "client_address",
         "options": {
          "proto3_optional": true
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
export const LoadStepSchema = { descriptor, name: '.stockade.v1.LoadStep' };
