export {
  parseFetchLimits,
  type ParsedFetchRequest,
  negotiateFetchFormat,
  parseReadUncommitted,
} from './fetch/fetch-call.ts'
export { FetchResponseBuilder, READ_TIME_MS_MAX } from './fetch/fetch-response-builder.ts'
export { LongPoll } from './fetch/long-poll.ts'
export { fetchPositionHeaders, formatFetchPositionJson } from './fetch/fetch-position.ts'
export { searchRecords } from './fetch/fetch-search.ts'
export { fetchRecordValue } from './fetch/fetch-value.ts'
export { REMOTE_FETCH_TIMEOUT_MS, fetchBatches, fetchRecords, topicOf } from './fetch/fetch.ts'
export { prefersEventStream, parseEventStreamRequest } from './fetch/stream-call.ts'
export { IDEMPOTENCY_REPLAYED_HEADERS } from './produce/produce-response.ts'
export { produceBatches } from './produce/produce-batches.ts'
export { isBodyRequired, produceRecords, readBody } from './produce/produce.ts'
export { type ParsedProduceRequest, parseProduceRequest } from './produce/produce-call.ts'
export { BATCH_FETCH_QUERY, FETCH_QUERY, SEARCH_QUERY, STREAM_QUERY, TOPICS_QUERY } from './fetch/fetch-parameters.ts'
export { BATCH_PRODUCE_QUERY, PRODUCE_QUERY } from './produce/produce-parameters.ts'
export {
  KEY_APPEND_QUERY,
  KEY_DELETE_QUERY,
  KEY_LIST_QUERY,
  KEY_PUT_QUERY,
  KEY_READ_QUERY,
} from './keys/key-parameters.ts'
export { listRecordKeys, RecordKeyListSchema } from './keys/list-keys.ts'
export { readRecordKey } from './keys/read-key.ts'
export { appendToRecordKey, deleteRecordKey, putRecordKey } from './keys/write-key.ts'
export { needsPrescan, prescanBody } from './produce/body-prescan.ts'
