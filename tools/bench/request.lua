-- The wrk script. Arguments: the number of keys, then pairs of path and body (see workloads.ts).
local arguments, worker
local sent = 0
-- With BENCH_TOKENS, requests use these bearer tokens in rotation.
local tokens = {}
for token in (os.getenv("BENCH_TOKENS") or ""):gmatch("%S+") do tokens[#tokens + 1] = token end
failed = 0

function setup(thread) worker = thread end

function init(args)
  arguments = args
  math.randomseed(os.time())
end

local function key() return math.random(tonumber(arguments[1])) end

function request()
  local at = 2 + (2 * sent) % (#arguments - 1)
  sent = sent + 1
  if #tokens > 0 then wrk.headers["Authorization"] = "Bearer " .. tokens[1 + sent % #tokens] end
  return wrk.format("POST", arguments[at], nil, (arguments[at + 1]:gsub("@", key)))
end

-- SQL errors arrive with status 200.
function response(status, _, body)
  if status ~= 200 or body:find('"error"', 1, true) or body:find('"message"', 1, true) then
    failed = failed + 1
  end
end

function done(summary, latency)
  print(string.format('{"requests":%d,"failed":%d,"seconds":%f,"p50Ms":%f,"p99Ms":%f}',
    summary.requests, worker:get("failed"), summary.duration / 1e6,
    latency:percentile(50) / 1e3, latency:percentile(99) / 1e3))
end
