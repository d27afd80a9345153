export type { RouteParams, RouteTarget, HttpMethod } from './address.ts'
export { ReservedReads } from './reserved-read.ts'
export { ResponseBufferPool } from './response-buffer-pool.ts'
export {
  bodyResponse,
  jsonResponse,
  jsonTextResponse,
  problemResponse,
  problemOfResponse,
  withProblem,
} from './responses.ts'
export { compressResponse, isCompressible, markCompressible, variesByEncoding } from './response-compression.ts'
export { ResponseMemoryReservation, ResponseMemoryBudget } from './response-memory-budget.ts'
export {
  RequestBodyReader,
  isReadIntoOwnBuffer,
  withSizeAdvice,
  CONTROL_SIZE_ADVICE,
  parseContentLength,
  type UploadLimits,
} from './body/body.ts'
export { parseContentEncoding } from './body/content-encoding.ts'
export { RecordLineNumberMap } from './body/line-numbers.ts'
export {
  type ProduceBodyKind,
  ProduceBodyKindCache,
  charsetOf,
  mediaTypeOf,
  validateJsonCharset,
} from './body/media-type.ts'
export type {
  HttpRequestContext,
  ServerConnectionControls,
  DataPathDeps,
  RequestHeaderMap,
  ReservedRead,
  SubscriptionUpgradeHandler,
  EventStreamRequest,
} from './call.ts'
export { CONNECTION_IDLE_TIMEOUT_S, disableIdleTimeout, extendIdleTimeout, restoreIdleTimeout } from './idle-timeout.ts'
export type { ProcessMonitor } from './monitor.ts'
export { negotiateFormat } from './negotiation.ts'
export {
  type ChangeRequestContext,
  defineChangeHandler,
  submitTopicCommand,
  topicCommandReplyToResponse,
  topicResponse,
} from './operation/topic-command.ts'
export {
  durationParameter,
  enumParameter,
  flagParameter,
  integerParameter,
  listQueryParameters,
  optionalDurationParameter,
  parseQueryValues,
  pickParameters,
  previewParameter,
  sizeParameter,
  type QueryValues,
  requiredTextParameter,
  textParameter,
  timeParameter,
  defineQueryParamHandler,
} from './operation/query-definition.ts'
export { idempotencyMarkOf } from './operation/idempotency-mark.ts'
export type { ControlRequestContext, ControlPathDeps, ControlOperation, QueryParameter } from './operation/table.ts'
export {
  relayToBroker,
  fanOutToBrokers,
  BROKER_ID_MAX,
  isForwardedRequest,
  listAcrossCoordinators,
  brokerNotLiveProblem,
} from './fan-out.ts'
export { FORWARDED_HEADER, FORWARDED_HEADER_VALUE_TOPIC_CREATED } from './forwarded-header.ts'
export {
  auditDetailsOf,
  forwardAuditDetails,
  receiveAuditDetails,
  takeAuditedSettings,
  changeResponse,
  withAuditDetails,
  withAuditedSettings,
} from './audited-settings.ts'
export { QueryParams } from './query.ts'
export { RequestSpan } from './span.ts'
export {
  isValidTracestate,
  readTraceparent,
  traceHeaderPairs,
  traceHeaders,
  formatTraceparent,
} from './trace-context.ts'
export { forwardControlRequest } from './operation/forward.ts'
export { ReadAheadMemory } from './body/read-ahead-memory.ts'
