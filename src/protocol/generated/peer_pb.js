// Generated from peer.proto by `npm run generate`. Do not edit.
const descriptor = {
 "nested": {
  "stockade": {
   "nested": {
    "peer": {
     "nested": {
      "v1": {
       "nested": {
        "ConnectionKind": {
         "values": {
          "CONNECTION_KIND_UNSPECIFIED": 0,
          "CONNECTION_KIND_HEARTBEAT": 1,
          "CONNECTION_KIND_BULK": 2,
          "CONNECTION_KIND_SNAPSHOT": 3
         }
        },
        "HelloVersion": {
         "fields": {
          "version": {
           "type": "uint32",
           "id": 1
          }
         }
        },
        "Hello": {
         "fields": {
          "version": {
           "type": "uint32",
           "id": 1
          },
          "cluster": {
           "type": "bytes",
           "id": 2
          },
          "name": {
           "type": "string",
           "id": 3
          },
          "storeId": {
           "type": "bytes",
           "id": 4,
           "protoName": "store_id"
          },
          "boot": {
           "type": "bytes",
           "id": 5
          },
          "connection": {
           "type": "ConnectionKind",
           "id": 6
          },
          "engine": {
           "type": "string",
           "id": 8
          },
          "address": {
           "type": "string",
           "id": 9
          },
          "keyHistory": {
           "type": "bytes",
           "id": 10,
           "protoName": "key_history"
          },
          "dataFormat": {
           "type": "uint32",
           "id": 11,
           "protoName": "data_format"
          },
          "abilities": {
           "type": "string",
           "id": 13
          }
         },
         "reserved": [
          [
           12,
           12
          ]
         ]
        },
        "KeyHistory": {
         "fields": {
          "changes": {
           "rule": "repeated",
           "type": "KeyChange",
           "id": 1
          }
         }
        },
        "KeyChange": {
         "fields": {
          "publicKey": {
           "type": "bytes",
           "id": 1,
           "protoName": "public_key"
          },
          "signature": {
           "type": "bytes",
           "id": 2
          }
         }
        },
        "Refusal": {
         "fields": {
          "reason": {
           "type": "string",
           "id": 1
          },
          "code": {
           "type": "string",
           "id": 2
          }
         }
        },
        "Call": {
         "fields": {
          "id": {
           "type": "uint64",
           "id": 1
          },
          "method": {
           "type": "uint64",
           "id": 2
          },
          "payload": {
           "type": "bytes",
           "id": 3
          }
         }
        },
        "ReplyOutcome": {
         "values": {
          "REPLY_OUTCOME_OK": 0,
          "REPLY_OUTCOME_BUSY": 1,
          "REPLY_OUTCOME_TOO_LARGE": 2
         }
        },
        "Reply": {
         "fields": {
          "id": {
           "type": "uint64",
           "id": 1
          },
          "outcome": {
           "type": "ReplyOutcome",
           "id": 2
          },
          "payload": {
           "type": "bytes",
           "id": 3
          }
         }
        },
        "SnapshotOffer": {
         "fields": {
          "formatVersion": {
           "type": "uint32",
           "id": 1,
           "protoName": "format_version"
          },
          "senderTerm": {
           "type": "uint64",
           "id": 2,
           "protoName": "sender_term"
          },
          "index": {
           "type": "uint64",
           "id": 3
          },
          "term": {
           "type": "uint64",
           "id": 4
          },
          "bytes": {
           "type": "uint64",
           "id": 5
          },
          "rawBytes": {
           "type": "uint64",
           "id": 6,
           "protoName": "raw_bytes"
          },
          "digest": {
           "type": "bytes",
           "id": 7
          },
          "configuration": {
           "type": "bytes",
           "id": 8
          }
         }
        },
        "SnapshotProgress": {
         "fields": {
          "received": {
           "type": "uint64",
           "id": 1
          },
          "complete": {
           "type": "bool",
           "id": 2
          }
         }
        },
        "EntryKind": {
         "values": {
          "ENTRY_KIND_COMMAND": 0,
          "ENTRY_KIND_CONFIGURATION": 1,
          "ENTRY_KIND_BARRIER": 2
         }
        },
        "Entry": {
         "fields": {
          "term": {
           "type": "uint64",
           "id": 1
          },
          "kind": {
           "type": "EntryKind",
           "id": 2
          },
          "data": {
           "type": "bytes",
           "id": 3
          }
         }
        },
        "Append": {
         "fields": {
          "from": {
           "type": "string",
           "id": 1
          },
          "to": {
           "type": "string",
           "id": 2
          },
          "term": {
           "type": "uint64",
           "id": 3
          },
          "prevIndex": {
           "type": "uint64",
           "id": 4,
           "protoName": "prev_index"
          },
          "prevTerm": {
           "type": "uint64",
           "id": 5,
           "protoName": "prev_term"
          },
          "commitIndex": {
           "type": "uint64",
           "id": 6,
           "protoName": "commit_index"
          },
          "entries": {
           "rule": "repeated",
           "type": "Entry",
           "id": 7
          }
         }
        },
        "AppendReply": {
         "fields": {
          "from": {
           "type": "string",
           "id": 1
          },
          "to": {
           "type": "string",
           "id": 2
          },
          "term": {
           "type": "uint64",
           "id": 3
          },
          "accepted": {
           "type": "bool",
           "id": 4
          },
          "matchIndex": {
           "type": "uint64",
           "id": 5,
           "protoName": "match_index"
          },
          "rejectedIndex": {
           "type": "uint64",
           "id": 6,
           "protoName": "rejected_index"
          },
          "hintIndex": {
           "type": "uint64",
           "id": 7,
           "protoName": "hint_index"
          },
          "hintTerm": {
           "type": "uint64",
           "id": 8,
           "protoName": "hint_term"
          },
          "lastIndex": {
           "type": "uint64",
           "id": 9,
           "protoName": "last_index"
          }
         }
        },
        "VoteRequest": {
         "fields": {
          "from": {
           "type": "string",
           "id": 1
          },
          "to": {
           "type": "string",
           "id": 2
          },
          "term": {
           "type": "uint64",
           "id": 3
          },
          "preVote": {
           "type": "bool",
           "id": 4,
           "protoName": "pre_vote"
          },
          "transfer": {
           "type": "bool",
           "id": 5
          },
          "lastIndex": {
           "type": "uint64",
           "id": 6,
           "protoName": "last_index"
          },
          "lastTerm": {
           "type": "uint64",
           "id": 7,
           "protoName": "last_term"
          }
         }
        },
        "VoteReply": {
         "fields": {
          "from": {
           "type": "string",
           "id": 1
          },
          "to": {
           "type": "string",
           "id": 2
          },
          "term": {
           "type": "uint64",
           "id": 3
          },
          "preVote": {
           "type": "bool",
           "id": 4,
           "protoName": "pre_vote"
          },
          "granted": {
           "type": "bool",
           "id": 5
          }
         }
        },
        "Heartbeat": {
         "fields": {
          "from": {
           "type": "string",
           "id": 1
          },
          "to": {
           "type": "string",
           "id": 2
          },
          "term": {
           "type": "uint64",
           "id": 3
          },
          "commitIndex": {
           "type": "uint64",
           "id": 4,
           "protoName": "commit_index"
          },
          "readContext": {
           "type": "uint64",
           "id": 5,
           "protoName": "read_context"
          },
          "leaderCommitIndex": {
           "type": "uint64",
           "id": 6,
           "protoName": "leader_commit_index"
          },
          "clockSkewMs": {
           "type": "uint64",
           "id": 7,
           "protoName": "clock_skew_ms"
          },
          "sentMs": {
           "type": "uint64",
           "id": 8,
           "protoName": "sent_ms"
          }
         }
        },
        "HeartbeatReply": {
         "fields": {
          "from": {
           "type": "string",
           "id": 1
          },
          "to": {
           "type": "string",
           "id": 2
          },
          "term": {
           "type": "uint64",
           "id": 3
          },
          "readContext": {
           "type": "uint64",
           "id": 4,
           "protoName": "read_context"
          },
          "note": {
           "type": "bytes",
           "id": 5
          },
          "partialBytes": {
           "type": "uint64",
           "id": 6,
           "protoName": "partial_bytes"
          },
          "report": {
           "type": "NodeReport",
           "id": 7
          },
          "sentMs": {
           "type": "uint64",
           "id": 8,
           "protoName": "sent_ms"
          },
          "electionMs": {
           "type": "uint64",
           "id": 9,
           "protoName": "election_ms"
          }
         }
        },
        "NodeReport": {
         "fields": {
          "rank": {
           "type": "uint32",
           "id": 1
          },
          "wallMs": {
           "type": "uint64",
           "id": 2,
           "protoName": "wall_ms"
          },
          "isFull": {
           "type": "bool",
           "id": 3,
           "protoName": "is_full"
          },
          "applyingMs": {
           "type": "uint64",
           "id": 4,
           "protoName": "applying_ms"
          },
          "faults": {
           "rule": "repeated",
           "type": "string",
           "id": 5
          },
          "reachedVoters": {
           "type": "uint32",
           "id": 6,
           "protoName": "reached_voters"
          }
         }
        },
        "OutcomeNote": {
         "fields": {
          "version": {
           "type": "uint32",
           "id": 1
          },
          "appliedIndex": {
           "type": "uint64",
           "id": 2,
           "protoName": "applied_index"
          },
          "marks": {
           "rule": "repeated",
           "type": "OutcomeMark",
           "id": 3
          },
          "quarantined": {
           "type": "bool",
           "id": 4
          }
         },
         "reserved": [
          [
           5,
           5
          ]
         ]
        },
        "OutcomeMark": {
         "fields": {
          "index": {
           "type": "uint64",
           "id": 1
          },
          "chain": {
           "type": "bytes",
           "id": 2
          }
         }
        },
        "TimeoutNow": {
         "fields": {
          "from": {
           "type": "string",
           "id": 1
          },
          "to": {
           "type": "string",
           "id": 2
          },
          "term": {
           "type": "uint64",
           "id": 3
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
export const HelloVersionSchema = { descriptor, name: '.stockade.peer.v1.HelloVersion' };
export const HelloSchema = { descriptor, name: '.stockade.peer.v1.Hello' };
export const KeyHistorySchema = { descriptor, name: '.stockade.peer.v1.KeyHistory' };
export const KeyChangeSchema = { descriptor, name: '.stockade.peer.v1.KeyChange' };
export const RefusalSchema = { descriptor, name: '.stockade.peer.v1.Refusal' };
export const CallSchema = { descriptor, name: '.stockade.peer.v1.Call' };
export const ReplySchema = { descriptor, name: '.stockade.peer.v1.Reply' };
export const SnapshotOfferSchema = { descriptor, name: '.stockade.peer.v1.SnapshotOffer' };
export const SnapshotProgressSchema = { descriptor, name: '.stockade.peer.v1.SnapshotProgress' };
export const EntrySchema = { descriptor, name: '.stockade.peer.v1.Entry' };
export const AppendSchema = { descriptor, name: '.stockade.peer.v1.Append' };
export const AppendReplySchema = { descriptor, name: '.stockade.peer.v1.AppendReply' };
export const VoteRequestSchema = { descriptor, name: '.stockade.peer.v1.VoteRequest' };
export const VoteReplySchema = { descriptor, name: '.stockade.peer.v1.VoteReply' };
export const HeartbeatSchema = { descriptor, name: '.stockade.peer.v1.Heartbeat' };
export const HeartbeatReplySchema = { descriptor, name: '.stockade.peer.v1.HeartbeatReply' };
export const NodeReportSchema = { descriptor, name: '.stockade.peer.v1.NodeReport' };
export const OutcomeNoteSchema = { descriptor, name: '.stockade.peer.v1.OutcomeNote' };
export const OutcomeMarkSchema = { descriptor, name: '.stockade.peer.v1.OutcomeMark' };
export const TimeoutNowSchema = { descriptor, name: '.stockade.peer.v1.TimeoutNow' };
