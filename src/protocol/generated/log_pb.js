// Generated from log.proto by `npm run generate`. Do not edit.
const descriptor = {
 "nested": {
  "stockade": {
   "nested": {
    "log": {
     "nested": {
      "v1": {
       "nested": {
        "Batch": {
         "fields": {
          "records": {
           "rule": "repeated",
           "type": "Record",
           "id": 1
          }
         }
        },
        "Record": {
         "oneofs": {
          "record": {
           "oneof": [
            "entry",
            "hardState",
            "truncate",
            "snapshot"
           ]
          }
         },
         "fields": {
          "entry": {
           "type": "Entry",
           "id": 1
          },
          "hardState": {
           "type": "HardState",
           "id": 2,
           "protoName": "hard_state"
          },
          "truncate": {
           "type": "Truncate",
           "id": 3
          },
          "snapshot": {
           "type": "Snapshot",
           "id": 4
          }
         }
        },
        "EntryKind": {
         "values": {
          "ENTRY_KIND_UNSPECIFIED": 0,
          "ENTRY_KIND_COMMAND": 1,
          "ENTRY_KIND_CONFIGURATION": 2,
          "ENTRY_KIND_BARRIER": 3
         }
        },
        "Entry": {
         "fields": {
          "index": {
           "type": "uint64",
           "id": 1
          },
          "term": {
           "type": "uint64",
           "id": 2
          },
          "kind": {
           "type": "EntryKind",
           "id": 3
          },
          "data": {
           "type": "bytes",
           "id": 4
          }
         }
        },
        "HardState": {
         "fields": {
          "term": {
           "type": "uint64",
           "id": 1
          },
          "votedFor": {
           "type": "string",
           "id": 2,
           "protoName": "voted_for"
          },
          "commitIndex": {
           "type": "uint64",
           "id": 3,
           "protoName": "commit_index"
          }
         }
        },
        "Truncate": {
         "fields": {
          "from": {
           "type": "uint64",
           "id": 1
          },
          "previousTerm": {
           "type": "uint64",
           "id": 2,
           "protoName": "previous_term"
          }
         }
        },
        "Snapshot": {
         "fields": {
          "index": {
           "type": "uint64",
           "id": 1
          },
          "term": {
           "type": "uint64",
           "id": 2
          }
         }
        },
        "SegmentHeader": {
         "fields": {
          "number": {
           "type": "uint64",
           "id": 1
          },
          "salt": {
           "type": "bytes",
           "id": 2
          },
          "firstFrame": {
           "type": "uint64",
           "id": 3,
           "protoName": "first_frame"
          },
          "hardState": {
           "type": "HardState",
           "id": 4,
           "protoName": "hard_state"
          },
          "previousIndex": {
           "type": "uint64",
           "id": 5,
           "protoName": "previous_index"
          },
          "previousTerm": {
           "type": "uint64",
           "id": 6,
           "protoName": "previous_term"
          },
          "bytes": {
           "type": "uint64",
           "id": 7
          }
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
export const BatchSchema = { descriptor, name: '.stockade.log.v1.Batch' };
export const RecordSchema = { descriptor, name: '.stockade.log.v1.Record' };
export const EntrySchema = { descriptor, name: '.stockade.log.v1.Entry' };
export const HardStateSchema = { descriptor, name: '.stockade.log.v1.HardState' };
export const TruncateSchema = { descriptor, name: '.stockade.log.v1.Truncate' };
export const SnapshotSchema = { descriptor, name: '.stockade.log.v1.Snapshot' };
export const SegmentHeaderSchema = { descriptor, name: '.stockade.log.v1.SegmentHeader' };
