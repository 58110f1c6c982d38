// Generated from forward.proto by `npm run generate`. Do not edit.
const descriptor = {
 "nested": {
  "stockade": {
   "nested": {
    "v1": {
     "nested": {
      "ForwardRequest": {
       "oneofs": {
        "_foreignKeys": {
         "oneof": [
          "foreignKeys"
         ]
        },
        "_doubleQuotedStrings": {
         "oneof": [
          "doubleQuotedStrings"
         ]
        },
        "_serial": {
         "oneof": [
          "serial"
         ]
        },
        "_mark": {
         "oneof": [
          "mark"
         ]
        },
        "_startWithinMs": {
         "oneof": [
          "startWithinMs"
         ]
        },
        "_guardsReplace": {
         "oneof": [
          "guardsReplace"
         ]
        },
        "_concurrency": {
         "oneof": [
          "concurrency"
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
        "level": {
         "type": "Level",
         "id": 3
        },
        "render": {
         "type": "uint32",
         "id": 4
        },
        "transaction": {
         "type": "bool",
         "id": 5
        },
        "timeoutMs": {
         "type": "uint32",
         "id": 6,
         "protoName": "timeout_ms"
        },
        "user": {
         "type": "string",
         "id": 7
        },
        "requestId": {
         "type": "string",
         "id": 8,
         "protoName": "request_id"
        },
        "clientAddress": {
         "type": "string",
         "id": 9,
         "protoName": "client_address"
        },
        "statements": {
         "type": "Statements",
         "id": 11
        },
        "idempotencyKey": {
         "type": "string",
         "id": 12,
         "protoName": "idempotency_key"
        },
        "linearizableTimeoutMs": {
         "type": "uint32",
         "id": 13,
         "protoName": "linearizable_timeout_ms"
        },
        "dbTimeoutMs": {
         "type": "uint32",
         "id": 14,
         "protoName": "db_timeout_ms"
        },
        "transactionId": {
         "type": "string",
         "id": 16,
         "protoName": "transaction_id"
        },
        "foreignKeys": {
         "type": "bool",
         "id": 17,
         "protoName": "foreign_keys",
         "options": {
          "proto3_optional": true
         }
        },
        "doubleQuotedStrings": {
         "type": "bool",
         "id": 18,
         "protoName": "double_quoted_strings",
         "options": {
          "proto3_optional": true
         }
        },
        "tokenId": {
         "type": "string",
         "id": 19,
         "protoName": "token_id"
        },
        "claim": {
         "type": "BatonClaim",
         "id": 20
        },
        "serial": {
         "type": "string",
         "id": 22,
         "options": {
          "proto3_optional": true
         }
        },
        "mark": {
         "type": "string",
         "id": 23,
         "options": {
          "proto3_optional": true
         }
        },
        "startWithinMs": {
         "type": "uint32",
         "id": 24,
         "protoName": "start_within_ms",
         "options": {
          "proto3_optional": true
         }
        },
        "attempt": {
         "type": "BeginAttempt",
         "id": 25
        },
        "guardsReplace": {
         "type": "bool",
         "id": 28,
         "protoName": "guards_replace",
         "options": {
          "proto3_optional": true
         }
        },
        "issuance": {
         "type": "Issuance",
         "id": 30
        },
        "concurrency": {
         "type": "uint32",
         "id": 32,
         "options": {
          "proto3_optional": true
         }
        }
       },
       "reserved": [
        [
         21,
         21
        ]
       ],
       "nested": {
        "Kind": {
         "values": {
          "KIND_UNSPECIFIED": 0,
          "KIND_EXECUTE": 1,
          "KIND_QUERY": 2,
          "KIND_REQUEST": 3,
          "KIND_LOAD": 4,
          "KIND_LOAD_STEP": 5,
          "KIND_TRANSACTION_OPEN": 6,
          "KIND_TRANSACTION_RUN": 7,
          "KIND_TRANSACTION_COMMIT": 8,
          "KIND_TRANSACTION_ROLLBACK": 9,
          "KIND_DESCRIBE": 10,
          "KIND_STREAM_SAVE": 11,
          "KIND_STREAM_RESUME": 12,
          "KIND_READ_BEGIN": 13,
          "KIND_RESULT_NEXT": 14,
          "KIND_RESULT_CLOSE": 15,
          "KIND_TRANSACTION_CLAIM": 16,
          "KIND_BULK_STEP": 18
         },
         "reserved": [
          [
           17,
           17
          ]
         ]
        },
        "Level": {
         "values": {
          "LEVEL_UNSPECIFIED": 0,
          "LEVEL_NONE": 1,
          "LEVEL_WEAK": 2,
          "LEVEL_LINEARIZABLE": 3,
          "LEVEL_STRONG": 4
         }
        }
       }
      },
      "BeginAttempt": {
       "fields": {
        "key": {
         "type": "string",
         "id": 1
        },
        "number": {
         "type": "uint32",
         "id": 2
        }
       }
      },
      "Issuance": {
       "fields": {
        "issuer": {
         "type": "string",
         "id": 1
        },
        "issuedMs": {
         "type": "uint64",
         "id": 2,
         "protoName": "issued_ms"
        }
       }
      },
      "BatonClaim": {
       "fields": {
        "token": {
         "type": "string",
         "id": 1
        },
        "nextToken": {
         "type": "string",
         "id": 2,
         "protoName": "next_token"
        },
        "repeatsCommit": {
         "type": "bool",
         "id": 3,
         "protoName": "repeats_commit"
        }
       }
      },
      "ForwardHeader": {
       "oneofs": {
        "_serial": {
         "oneof": [
          "serial"
         ]
        }
       },
       "fields": {
        "kind": {
         "type": "ForwardRequest.Kind",
         "id": 2
        },
        "user": {
         "type": "string",
         "id": 7
        },
        "requestId": {
         "type": "string",
         "id": 8,
         "protoName": "request_id"
        },
        "clientAddress": {
         "type": "string",
         "id": 9,
         "protoName": "client_address"
        },
        "transactionId": {
         "type": "string",
         "id": 16,
         "protoName": "transaction_id"
        },
        "tokenId": {
         "type": "string",
         "id": 19,
         "protoName": "token_id"
        },
        "serial": {
         "type": "string",
         "id": 22,
         "options": {
          "proto3_optional": true
         }
        }
       }
      },
      "ForwardReply": {
       "fields": {
        "status": {
         "type": "uint32",
         "id": 1
        },
        "raftIndex": {
         "type": "uint64",
         "id": 2,
         "protoName": "raft_index"
        },
        "microseconds": {
         "type": "uint64",
         "id": 3
        },
        "servedBy": {
         "type": "string",
         "id": 4,
         "protoName": "served_by"
        },
        "error": {
         "type": "string",
         "id": 5
        },
        "json": {
         "type": "bytes",
         "id": 6
        },
        "warning": {
         "type": "string",
         "id": 7
        },
        "resultId": {
         "type": "string",
         "id": 8,
         "protoName": "result_id"
        },
        "condition": {
         "type": "string",
         "id": 9
        },
        "reason": {
         "type": "string",
         "id": 10
        }
       }
      },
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
export const ForwardRequestSchema = { descriptor, name: '.stockade.v1.ForwardRequest' };
export const ForwardRequest_Kind = {"UNSPECIFIED":0,"EXECUTE":1,"QUERY":2,"REQUEST":3,"LOAD":4,"LOAD_STEP":5,"TRANSACTION_OPEN":6,"TRANSACTION_RUN":7,"TRANSACTION_COMMIT":8,"TRANSACTION_ROLLBACK":9,"DESCRIBE":10,"STREAM_SAVE":11,"STREAM_RESUME":12,"READ_BEGIN":13,"RESULT_NEXT":14,"RESULT_CLOSE":15,"TRANSACTION_CLAIM":16,"BULK_STEP":18};
export const ForwardRequest_Level = {"UNSPECIFIED":0,"NONE":1,"WEAK":2,"LINEARIZABLE":3,"STRONG":4};
export const BeginAttemptSchema = { descriptor, name: '.stockade.v1.BeginAttempt' };
export const IssuanceSchema = { descriptor, name: '.stockade.v1.Issuance' };
export const BatonClaimSchema = { descriptor, name: '.stockade.v1.BatonClaim' };
export const ForwardHeaderSchema = { descriptor, name: '.stockade.v1.ForwardHeader' };
export const ForwardReplySchema = { descriptor, name: '.stockade.v1.ForwardReply' };
