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
