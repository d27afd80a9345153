export type {
  RouteParams,
  RouteTarget,
  HttpMethod,
  RequiredPermission,
  RoutePermissions,
  RouteLabel,
} from './address.ts'
export { ResponseBufferPool } from './answer-buffers.ts'
export { bodyResponse, jsonResponse, jsonTextResponse, problemResponse, problemOfResponse } from './answer.ts'
export { ResponseReservation, ResponseMemoryBudget } from './answers-in-flight.ts'
export { BodyMemoryBudget, BodyMemoryReservation } from './body/body-room.ts'
export { RequestBodyReader, parseContentLength, StreamedUpload, type UploadLimits } from './body/body.ts'
export { Deadline, DeadlineList } from './body/deadlines.ts'
export { RecordLineMap } from './body/line-numbers.ts'
export { type ProduceBodyKind, BodyKindCache, mediaTypeOf, validateJsonCharset } from './body/media-type.ts'
export type {
  RequestCall,
  Connection,
  DataPathDeps,
  RequestHeaderMap,
  PushUpgradeHandler,
  StreamRequest,
} from './call.ts'
export { CONNECTION_IDLE_TIMEOUT_S, disableIdleTimeout, restoreIdleTimeout } from './idle-limit.ts'
export type { ProcessMonitor } from './monitor.ts'
export { negotiateFormat } from './negotiation.ts'
export { submitTopicCommand, authorizeCopyTargets, topicReplyResponse, topicResponse } from './operation/change.ts'
export { omitUndefined } from './operation/defined.ts'
export { isUnimplementedPath } from './operation/later.ts'
export type { ControlCall, ControlPathDeps, ControlOperation, QueryParameter } from './operation/table.ts'
export { relayToBroker, fanOutToBrokers, BROKER_ID_MAX, isForwardedRequest, brokerNotLiveProblem } from './others.ts'
export { FORWARDED_HEADER, FORWARDED_TOPIC_CREATED } from './passed-on.ts'
export { QueryParams } from './query.ts'
export { RequestSpan } from './span.ts'
export { isValidTracestate, readTraceparent, traceHeaders, formatTraceparent } from './trace-context.ts'
