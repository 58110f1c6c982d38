// Every SQL function of SQLite, classified. The authorizer and docs/reference/sql.md follow this
// table. A function that is not listed is refused, and a test fails if SQLite has one.
import { createLookup, type Rule } from './statement-rules.ts';

const splitNames = (text: string): readonly string[] => text.trim().split(/\s+/);

const pure = splitNames(`
  -> ->> abs avg bm25 ceil ceiling char coalesce concat concat_ws count cume_dist degrees dense_rank
  first_value floor format fts5_get_locale fts5_insttoken geopoly_area geopoly_bbox geopoly_blob
  geopoly_ccw geopoly_contains_point geopoly_group_bbox geopoly_json geopoly_overlap geopoly_regular
  geopoly_svg geopoly_within geopoly_xform glob group_concat hex highlight if ifnull iif instr json
  json_array json_array_insert json_array_length json_error_position json_extract json_group_array
  json_group_object json_insert json_object json_patch json_pretty json_quote json_remove
  json_replace json_set json_type json_valid jsonb jsonb_array jsonb_array_insert jsonb_extract
  jsonb_group_array jsonb_group_object jsonb_insert jsonb_object jsonb_patch jsonb_remove
  jsonb_replace jsonb_set lag last_value lead length like likelihood likely lower ltrim match
  max median min mod nth_value ntile nullif octet_length offsets percent_rank percentile
  percentile_cont percentile_disc pi printf quote radians rank replace round row_number rtreedepth
  rtreenode rtrim sign snippet soundex sqrt string_agg substr substring subtype sum total trim trunc
  typeof unhex unicode unistr unistr_quote unlikely upper zeroblob`);

const math = splitNames(`
  acos acosh asin asinh atan atan2 atanh cos cosh exp ln log log10 log2 pow power sin sinh tan tanh`);
const time = splitNames(`
  current_date current_time current_timestamp date datetime julianday strftime time timediff
  unixepoch`);
const random = splitNames('random randomblob');

/** libSQL's distance functions, and those of sqlite-vec that compute them. */
export const nativeDistances: ReadonlyMap<string, string> = new Map([
  ['vector_distance_cos', 'vec_distance_cosine'],
  ['vector_distance_l2', 'vec_distance_l2'],
]);

/** libSQL's functions for elements other than 32-bit floats. */
export const otherVectorTypes = splitNames('vector16 vector1bit vector64 vector8 vectorb16');

/** See src/db/extensions. */
const addedRules: readonly Rule[] = [
  { names: ['regexp'], treatment: 'replicated', note: "the REGEXP operator, with RE2's syntax" },
  {
    names: splitNames(`vec_add vec_bit vec_distance_cosine vec_distance_hamming vec_distance_l1
      vec_distance_l2 vec_f32 vec_int8 vec_length vec_normalize vec_quantize_binary
      vec_quantize_int8 vec_slice vec_sub vec_to_json vec_type`),
    treatment: 'replicated',
    note: 'from sqlite-vec',
  },
  {
    names: splitNames('vec_debug vec_version'),
    treatment: 'read',
    note: 'the result depends on the build of sqlite-vec',
  },
  {
    names: splitNames(`libsql_vector_idx vector vector32 vector_distance_cos vector_distance_l2
      vector_extract vector_limit`),
    treatment: 'replicated',
    note: "libSQL's [vector SQL](../guides/vector-search.md)",
  },
  {
    names: otherVectorTypes,
    treatment: 'replicated',
    note: 'they always fail, because only 32-bit floats are supported',
  },
];

/** The functions that Stockade adds to SQLite. */
export const addedFunctions = addedRules.flatMap(({ names }) => names);

export const functionRules: readonly Rule[] = [
  { names: pure, treatment: 'replicated', note: 'the result depends only on the arguments' },
  {
    names: time,
    treatment: 'replicated',
    note: "in a write, 'now' is the leader's time for the request and local time is UTC",
  },
  { names: random, treatment: 'replicated', note: 'in a write, the leader chooses the seed' },
  {
    names: math,
    treatment: 'replicated',
    note: 'in a write, computed identically on every CPU; a query may differ in the last bit',
  },
  {
    names: splitNames('changes last_insert_rowid'),
    treatment: 'request',
    note: 'they refer to earlier statements of the same request',
  },
  {
    names: splitNames(`fts5_source_id matchinfo rtreecheck sqlite_compileoption_get
      sqlite_compileoption_used sqlite_source_id sqlite_version total_changes`),
    treatment: 'read',
    note: 'the result depends on the build, the connection or the layout of the file',
  },
  {
    names: splitNames('fts3_tokenizer fts5 geopoly_debug load_extension sqlite_log'),
    treatment: 'refused',
    note: 'they reach outside the database',
  },
  { names: ['fts5_locale'], treatment: 'refused', note: 'its result differs on each connection' },
  {
    names: ['optimize'],
    treatment: 'refused',
    note: "it writes from within a query; use INSERT INTO t(t) VALUES('optimize')",
  },
  ...addedRules,
];

/** The rule for a lower-case function name. */
export const functionRuleOf = createLookup(functionRules);

/** The functions that the writer replaces with deterministic ones. */
export const replacedFunctions: ReadonlySet<string> = new Set([...math, ...time, ...random]);
