// Generated from proposal.proto by `npm run generate`. Do not edit.
const descriptor = {
 "nested": {
  "stockade": {
   "nested": {
    "v1": {
     "nested": {
      "Proposal": {
       "oneofs": {
        "_engine": {
         "oneof": [
          "engine"
         ]
        },
        "_digestsRows": {
         "oneof": [
          "digestsRows"
         ]
        }
       },
       "fields": {
        "format": {
         "type": "uint32",
         "id": 1
        },
        "timeMs": {
         "type": "uint64",
         "id": 2,
         "protoName": "time_ms"
        },
        "seed": {
         "type": "bytes",
         "id": 3
        },
        "execution": {
         "type": "Execution",
         "id": 4
        },
        "command": {
         "type": "bytes",
         "id": 5
        },
        "clusterTimeMs": {
         "type": "uint64",
         "id": 6,
         "protoName": "cluster_time_ms"
        },
        "engine": {
         "type": "string",
         "id": 7,
         "options": {
          "proto3_optional": true
         }
        },
        "digestsRows": {
         "type": "bool",
         "id": 8,
         "protoName": "digests_rows",
         "options": {
          "proto3_optional": true
         }
        }
       }
      },
      "Execution": {
       "oneofs": {
        "_rowsDigest": {
         "oneof": [
          "rowsDigest"
         ]
        }
       },
       "fields": {
        "digest": {
         "type": "bytes",
         "id": 1
        },
        "cpuMs": {
         "type": "uint64",
         "id": 2,
         "protoName": "cpu_ms"
        },
        "foreignKeys": {
         "type": "bool",
         "id": 3,
         "protoName": "foreign_keys"
        },
        "failures": {
         "rule": "repeated",
         "type": "RecordedFailure",
         "id": 4
        },
        "stored": {
         "type": "StoredOutcome",
         "id": 5
        },
        "rowsDigest": {
         "type": "bytes",
         "id": 6,
         "protoName": "rows_digest",
         "options": {
          "proto3_optional": true
         }
        }
       }
      },
      "RecordedFailure": {
       "oneofs": {
        "_unprepared": {
         "oneof": [
          "unprepared"
         ]
        }
       },
       "fields": {
        "statement": {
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
        "unprepared": {
         "type": "bool",
         "id": 4,
         "options": {
          "proto3_optional": true
         }
        }
       }
      },
      "StoredOutcome": {
       "oneofs": {
        "_results": {
         "oneof": [
          "results"
         ]
        }
       },
       "fields": {
        "error": {
         "type": "string",
         "id": 1
        },
        "results": {
         "type": "string",
         "id": 2,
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
export const ProposalSchema = { descriptor, name: '.stockade.v1.Proposal' };
export const ExecutionSchema = { descriptor, name: '.stockade.v1.Execution' };
export const RecordedFailureSchema = { descriptor, name: '.stockade.v1.RecordedFailure' };
export const StoredOutcomeSchema = { descriptor, name: '.stockade.v1.StoredOutcome' };
