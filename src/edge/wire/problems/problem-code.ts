// The catalogue of all error codes, with the HTTP status, title and retryability of each. The set is closed because
// clients switch on codes. Add new codes here, and the generated documents and tests pick them up. A title describes
// the code in general, and a problem's `detail` describes the occurrence.

interface ProblemCodeInfo {
  readonly status: number
  readonly title: string
  readonly retryable: boolean
  /** When the broker returns the code. Markdown, for the error reference. */
  readonly explanation: string
  /** What the client or the operator should do. Markdown, for the error reference. */
  readonly remedy: string
}

export const problemCodes = {
  malformed: {
    status: 400,
    title: 'Malformed request',
    retryable: false,
    explanation: 'The broker cannot parse the body, a header or a parameter.',
    remedy: 'Correct the syntax error. The `detail` field of the error gives its position.',
  },
  'unknown-parameter': {
    status: 400,
    title: 'Unknown query parameter',
    retryable: false,
    explanation: 'The request has a query parameter that this operation does not accept.',
    remedy: 'Remove the parameter or correct its spelling.',
  },
  'token-missing': {
    status: 401,
    title: 'Authentication required',
    retryable: false,
    explanation: 'The cluster requires authentication, and the request has no credentials.',
    remedy: 'Send an API key or a token as `Authorization: Bearer <key>`.',
  },
  'token-invalid': {
    status: 401,
    title: 'Invalid credentials',
    retryable: false,
    explanation:
      'The API key, token or ticket (a short-lived credential for browsers) is malformed, unknown or revoked.',
    remedy: 'Check that the credential was copied completely and belongs to this cluster.',
  },
  'signature-invalid': {
    status: 401,
    title: 'Invalid webhook signature',
    retryable: false,
    explanation:
      'The signature of a webhook delivery is missing, does not match the body, or has a timestamp that is too old or too new.',
    remedy:
      'Set the same signing secret on the sender and on the webhook. Check the clocks of the sender and the broker. ' +
      'Make sure that no proxy changes the body.',
  },
  'token-expired': {
    status: 401,
    title: 'Credentials have expired',
    retryable: false,
    explanation: 'The API key, token or ticket (a short-lived credential for browsers) has expired.',
    remedy: 'Get new credentials and retry.',
  },
  'not-allowed': {
    status: 403,
    title: 'Permission denied',
    retryable: false,
    explanation:
      'The credentials are valid but do not permit this action on this resource. If a request has receipts that ' +
      'were issued to another principal, or under a secret that has ended, the `foreign` field lists them.',
    remedy: 'Use credentials with the required grant. `GET /v1/whoami` lists your grants.',
  },
  'forbidden-host': {
    status: 403,
    title: 'Host name not allowed',
    retryable: false,
    explanation:
      'The `Host` header has a name that the broker is not configured to serve. This check prevents DNS rebinding ' +
      'attacks.',
    remedy: 'Add the host name to `--hosts`.',
  },
  'forbidden-origin': {
    status: 403,
    title: 'Origin not allowed',
    retryable: false,
    explanation: 'A web page sent the request from an origin that the broker does not allow.',
    remedy: 'Add the origin to `--allow-origins`.',
  },
  'internal-topic': {
    status: 403,
    title: 'Topic is internal',
    retryable: false,
    explanation:
      'Internal topics, such as `__groups`, are managed by the broker. Clients cannot create, change or write to ' +
      'them.',
    remedy: 'Use another name. The prefix `__naru` is reserved.',
  },
  'not-found': {
    status: 404,
    title: 'Path not found',
    retryable: false,
    explanation: 'No route or resource matches the request path.',
    remedy: 'Check the path against the API reference at `/docs`.',
  },
  'unknown-topic': {
    status: 404,
    title: 'Topic not found',
    retryable: false,
    explanation: 'The topic does not exist. If it was deleted within the last minute, `recentlyDeleted` is true.',
    remedy: 'Check the name, or create the topic with `PUT /v1/topics/{topic}`.',
  },
  'unknown-partition': {
    status: 404,
    title: 'Partition not found',
    retryable: false,
    explanation: 'The topic has no partition with this number.',
    remedy: 'List the partitions with `GET /v1/topics/{topic}`.',
  },
  'unknown-group': {
    status: 404,
    title: 'Consumer group not found',
    retryable: false,
    explanation: 'The group has no members and no committed offsets.',
    remedy: 'Check the name. A group is created when its first member joins or an offset is committed.',
  },
  'unknown-queue': {
    status: 404,
    title: 'Queue not found',
    retryable: false,
    explanation: 'The topic has no queue with this name.',
    remedy: 'Check the name, or create the queue with `PUT /v1/topics/{topic}/queues/{queue}`.',
  },
  'key-not-found': {
    status: 404,
    title: 'Record key not found',
    retryable: false,
    explanation: 'The key was never written, or its newest record is a tombstone, has expired or has been deleted.',
    remedy: 'Write the key, or pass `wait` to wait until it exists.',
  },
  'unknown-schedule': {
    status: 404,
    title: 'Schedule not found',
    retryable: false,
    explanation: 'No recurring schedule has this name.',
    remedy: 'List the schedules with `GET /v1/schedules`.',
  },
  'unknown-scheduled': {
    status: 404,
    title: 'Scheduled record not found',
    retryable: false,
    explanation: 'The topic has no delayed record with this id.',
    remedy:
      'Check the id. After a delayed record is delivered or cancelled, the broker remembers its id for at most ' +
      'one day.',
  },
  'unknown-transaction': {
    status: 404,
    title: 'Transaction not found',
    retryable: false,
    explanation: 'The coordinator has no transaction with this id.',
    remedy: 'Use the id returned by `POST /v1/transactions`.',
  },
  'unknown-key': {
    status: 404,
    title: 'API key not found',
    retryable: false,
    explanation: 'No API key has this id.',
    remedy: 'List the keys with `GET /v1/keys`.',
  },
  'unknown-webhook': {
    status: 404,
    title: 'Webhook not found',
    retryable: false,
    explanation:
      'No inbound webhook has this name or URL. The webhook or its topic may have been deleted, or its URL rotated.',
    remedy: 'List the webhooks with `GET /v1/topics/{topic}/webhooks`. If you lost a URL, rotate it to get a new one.',
  },
  'unknown-broker': {
    status: 404,
    title: 'Broker not found',
    retryable: false,
    explanation: 'No broker with this node id is registered in the cluster.',
    remedy: 'List the brokers with `GET /v1/cluster`.',
  },
  'method-not-allowed': {
    status: 405,
    title: 'Method not allowed',
    retryable: false,
    explanation: 'The path exists but does not support this HTTP method.',
    remedy: 'Use one of the methods in the `Allow` response header.',
  },
  'not-acceptable': {
    status: 406,
    title: 'Requested media type not available',
    retryable: false,
    explanation: 'The operation cannot respond in any media type listed in the `Accept` header.',
    remedy: 'Change the `Accept` header to one of the media types listed in the `detail` field of the error.',
  },
  'upload-stalled': {
    status: 408,
    title: 'Request body timed out',
    retryable: true,
    explanation: 'The client stopped sending the body, or sent it too slowly.',
    remedy: 'Retry. If `outcome` is `partial`, send only the records that were not stored.',
  },
  'key-index-off': {
    status: 409,
    title: 'Topic has no key index',
    retryable: false,
    explanation: 'The request reads or writes a single key, but the topic setting `keyIndex` is `off`.',
    remedy: 'Set `keyIndex` to `on`.',
  },
  'voters-conflict': {
    status: 409,
    title: 'Cannot change the voters',
    retryable: true,
    explanation:
      'The set of Raft voters cannot be changed right now, for example because another change is in progress, or ' +
      'because the broker to be added has not caught up with the metadata log.',
    remedy: 'Resolve the cause given in the `detail` field of the error, then retry.',
  },
  'upgrade-conflict': {
    status: 409,
    title: 'Cannot raise the feature level',
    retryable: true,
    explanation: 'At least one broker runs a version that does not support the requested feature level.',
    remedy: 'Upgrade the brokers listed in the `detail` field of the error, then retry.',
  },
  'backup-conflict': {
    status: 409,
    title: 'Backup or restore not possible',
    retryable: false,
    explanation:
      'A precondition of the backup or restore is not met. For example, a restore requires an empty cluster. ' +
      'If the cluster has an unfinished restore of another backup, `restoreId` names it.',
    remedy: 'Resolve the cause given in the `detail` field of the error.',
  },
  'backup-expired': {
    status: 409,
    title: 'Backup snapshot has expired',
    retryable: false,
    explanation:
      'The backup can no longer read the partition. Since the backup started, the partition leader has changed, the ' +
      'partition has been deleted, or the client has gone a minute without renewing the backup lease.',
    remedy:
      'Start the backup again. `naru backup create` does this automatically and keeps the records already copied.',
  },
  'archive-conflict': {
    status: 409,
    title: 'Archive operation not possible',
    retryable: false,
    explanation:
      'The archive operation cannot run, either because no archive storage is configured or because a ' +
      'precondition is not met. For example, a restore requires an empty cluster.',
    remedy:
      'Resolve the cause given in the `detail` field of the error. To configure archive storage, start the broker ' +
      'with `--archive`.',
  },
  'operation-conflict': {
    status: 409,
    title: 'Operation conflicts with the cluster state',
    retryable: true,
    explanation: 'The requested cluster operation is not possible in the current state of the brokers or replicas.',
    remedy: 'Resolve the cause given in the `detail` field of the error, then retry.',
  },
  'access-would-lock-out': {
    status: 409,
    title: 'Change would lock out all administrators',
    retryable: false,
    explanation:
      'The broker rejected the change because it would leave no API key with the `access` permission, which is ' +
      'needed to manage keys.',
    remedy:
      'Create a key that has the `access` permission and never expires, unless you already have one. Then use ' +
      'that key to send the request again.',
  },
  'topic-exists': {
    status: 409,
    title: 'Topic already exists with different settings',
    retryable: false,
    explanation:
      'A topic with this name already exists, with settings that differ from those in the request. The ' +
      '`differences` field of the error lists the settings that differ.',
    remedy:
      'Repeat the request with the current settings of the topic, or change those settings with `PATCH ' +
      '/v1/topics/{topic}`.',
  },
  'partition-retiring': {
    status: 409,
    title: 'Partition is being retired',
    retryable: false,
    explanation: 'The partition can still be read but accepts no new records.',
    remedy: 'Produce to another partition, or let the broker choose one.',
  },
  'topic-resizing': {
    status: 503,
    title: 'Topic is being resized',
    retryable: true,
    explanation: 'The partitions of the topic changed during the request.',
    remedy: 'Retry. Unless `outcome` is `none`, use the same idempotency keys to avoid duplicates.',
  },
  'last-partition': {
    status: 409,
    title: 'Cannot retire the last writable partition',
    retryable: false,
    explanation: 'Retiring this partition would leave the topic with no partition that accepts records.',
    remedy: 'Add a partition first, or delete the topic.',
  },
  'topic-protected': {
    status: 409,
    title: 'Topic is protected from deletion',
    retryable: false,
    explanation:
      'Nothing was deleted. The setting `protected: on` refuses the deletion of the topic, and `protected: data` also every ' +
      'request that would delete its records or jobs in bulk.',
    remedy:
      'If you mean to delete them, run `naru topic alter TOPIC --config protected=off` first. Lifting `data` needs the ' +
      'permission `delete` on the topic.',
  },
  'resize-unavailable': {
    status: 503,
    title: 'Partitions cannot be changed now',
    retryable: true,
    explanation: 'Another resize is in progress, or a partition of the topic cannot commit records.',
    remedy: 'Retry the request. If it keeps failing, run `naru cluster health`.',
  },
  fenced: {
    status: 409,
    title: 'The producer or group member has been fenced',
    retryable: false,
    explanation:
      'The request has an outdated producer epoch or member generation. A newer instance took over, or the member ' +
      'was removed from its group.',
    remedy:
      'A producer that was replaced by a newer instance must stop. A group member must stop if the error has ' +
      '`replaced: true`, which means that another process has taken over its membership. Any other fenced member ' +
      'should join the group again.',
  },
  'not-held': {
    status: 409,
    title: 'Partition is not assigned to the member',
    retryable: false,
    explanation:
      'The request refers to a partition that is not assigned to this group member, usually after a rebalance.',
    remedy: 'Stop processing the partition. Send a heartbeat or a poll request to get the current assignment.',
  },
  'no-position': {
    status: 409,
    title: 'Group has no offset for the partition',
    retryable: false,
    explanation:
      'The group has no committed offset for the partition and is configured without a default start position.',
    remedy: 'Set an offset with `PUT /v1/groups/{group}/offsets`.',
  },
  'lease-lost': {
    status: 409,
    title: 'Lease is no longer valid',
    retryable: false,
    explanation:
      'A receipt in the request is no longer valid, because the lease on its queue record has expired or the ' +
      'delivery has already been completed. The `lost` field of the error lists the invalid receipts, and ' +
      '`cancelled` those of cancelled jobs.',
    remedy:
      'If an extension reports a job as `cancelled`, stop its handler and then release the job (on a WebSocket, send ' +
      '`nack`). Otherwise the next job with its key may wait until the lease ends. The release frees the key, although ' +
      'it also returns this error. Do not retry with other lost receipts. Records that were neither acknowledged nor ' +
      'cancelled are redelivered with new receipts.',
  },
  'queue-differs': {
    status: 409,
    title: 'Queue settings conflict',
    retryable: false,
    explanation:
      'The request tries to change a restricted queue setting. Some settings are fixed when the queue is created, ' +
      'and others must have the same value for all queues of the topic.',
    remedy: 'Send the current value of the setting, or delete the queue and create it again.',
  },
  'group-differs': {
    status: 409,
    title: 'Group settings conflict',
    retryable: false,
    explanation:
      'The request to join a consumer group has settings that differ from those of the current members. The ' +
      '`differences` field of the error lists those settings.',
    remedy: 'Join with the same settings as the current members. To change the settings, stop all members first.',
  },
  'group-not-empty': {
    status: 409,
    title: 'Group still has members',
    retryable: false,
    explanation:
      'The consumer group still has active members. Depending on the operation, the group must have no members at ' +
      'all, or no members that subscribe to the affected topic.',
    remedy: 'Stop or remove the members, then retry.',
  },
  'not-leader-member': {
    status: 409,
    title: 'Member is not the group leader',
    retryable: false,
    explanation:
      'In a consumer group with client-side assignment, only the member that is the group leader can submit a ' +
      'partition assignment plan.',
    remedy: 'Have the group leader submit the partition assignment. The `leader` field of the error names that member.',
  },
  'stale-plan': {
    status: 409,
    title: 'Assignment plan is outdated',
    retryable: false,
    explanation:
      'A client submitted a partition assignment plan for a consumer group, but the members or partitions of the ' +
      'group have changed since the plan was computed.',
    remedy: 'Compute a new partition assignment for the group epoch given in the `currentEpoch` field of the error.',
  },
  'transaction-ended': {
    status: 409,
    title: 'Transaction has already ended',
    retryable: false,
    explanation: 'The transaction was already committed or aborted, so the request cannot be applied to it.',
    remedy:
      'The `state` field of the error gives the outcome, and `endedBy` says what ended the transaction. If the ' +
      'transaction was aborted, repeat the work in a new one.',
  },
  'result-lost': {
    status: 409,
    title: 'Records of the original request may be lost',
    retryable: false,
    explanation:
      'A transaction with the same `Idempotency-Key` was committed, and a recovery with accepted data loss may then ' +
      'have discarded some or all of its records.',
    remedy: 'Check which records exist, and send the others with a new key.',
  },
  'already-delivered': {
    status: 409,
    title: 'Scheduled record was already delivered',
    retryable: false,
    explanation: 'The delayed record has been delivered or is being delivered, so it cannot be changed or cancelled.',
    remedy: 'Schedule a new record if you need another delivery.',
  },
  'already-cancelled': {
    status: 409,
    title: 'Scheduled record was already cancelled',
    retryable: false,
    explanation: 'A delayed record with this id was cancelled, and the id cannot be reused for up to one day.',
    remedy: 'Schedule a new record with a different id.',
  },
  gap: {
    status: 409,
    title: 'Out-of-order sequence number',
    retryable: true,
    explanation: 'An idempotent producer sent a sequence number higher than the one that the partition expects.',
    remedy:
      'Send the missing records first, starting at the sequence number given in the `expectedSeq` field of the ' +
      'error.',
  },
  'unknown-producer': {
    status: 409,
    title: 'Unknown producer id',
    retryable: false,
    explanation:
      'The broker does not recognize this idempotent producer. There are three possible causes: the cluster never ' +
      'issued this producer id and epoch, the state stored for the producer has expired, or its first write to a ' +
      'partition did not use sequence number 0.',
    remedy: 'Get a new producer id from `POST /v1/producers` and start again at sequence number 0.',
  },
  'below-log-start': {
    status: 410,
    title: 'Offset is below the log start offset',
    retryable: false,
    explanation: 'The records at the requested offset have been deleted, by retention or by an explicit trim request.',
    remedy:
      'Resume from the first available offset, which is in the `logStartOffset` field of the error. Increase the ' +
      'retention if consumers need more time.',
  },
  'transaction-expired': {
    status: 410,
    title: 'Transaction outcome is no longer available',
    retryable: false,
    explanation: 'The transaction ended too long ago for the coordinator to report its outcome.',
    remedy: 'To find out whether the transaction committed, look for its records in the topics that it wrote to.',
  },
  'topic-recreated': {
    status: 410,
    title: 'Cursor belongs to a deleted topic',
    retryable: false,
    explanation: 'The topic was deleted and recreated after the cursor was issued.',
    remedy: 'Discard the cursor and fetch from a new start position.',
  },
  diverged: {
    status: 410,
    title: 'Log has diverged from the cursor',
    retryable: false,
    explanation:
      'The log was truncated after the cursor was issued, so some records that the client read have been lost or ' +
      'replaced.',
    remedy:
      'Resume from the position in the `cursor` field of the error. The `nearestOffset` field gives the first ' +
      'offset that was lost or replaced. Discard any results that you computed from records at or after that ' +
      'offset.',
  },
  'precondition-failed': {
    status: 412,
    title: 'Condition on the key is not met',
    retryable: false,
    explanation:
      'The key does not meet the condition in `If-Match` or `If-None-Match`. No records were appended. The `etag` ' +
      'field has the current ETag of the key, or is null if the key does not exist.',
    remedy: 'Read the key again, and retry with its current ETag.',
  },
  'offset-mismatch': {
    status: 412,
    title: 'Expected offset does not match',
    retryable: false,
    explanation:
      'A conditional produce request specified the offset at which to append, but the next offset of the ' +
      'partition is different. No records were appended.',
    remedy:
      'Read the records that were appended in the meantime. Then retry with the expected offset set to the ' +
      '`nextOffset` field of the error.',
  },
  'body-too-large': {
    status: 413,
    title: 'Request body too large',
    retryable: false,
    explanation: 'The body exceeds the size limit of this operation.',
    remedy: 'Split the request, or stream the records as NDJSON.',
  },
  'record-too-large': {
    status: 413,
    title: 'Record too large',
    retryable: false,
    explanation: 'A record, or a part of it such as its key or headers, exceeds a size limit.',
    remedy:
      'Send a smaller record. If the record exceeds the topic setting `recordBytesMax`, you can raise that ' +
      'setting instead.',
  },
  'unsupported-media-type': {
    status: 415,
    title: 'Unsupported media type',
    retryable: false,
    explanation:
      'The operation does not accept this `Content-Type` or `Content-Encoding`, or the body does not have the ' +
      'declared type or encoding.',
    remedy: 'Use one of the types listed in the `detail` field of the error.',
  },
  'beyond-end': {
    status: 416,
    title: 'Offset is beyond the end of the partition',
    retryable: false,
    explanation: 'The offset is greater than the high watermark of the partition.',
    remedy: 'Use an offset no greater than the `highWatermark` field of the error.',
  },
  invalid: {
    status: 422,
    title: 'Validation failed',
    retryable: false,
    explanation:
      'The request is well-formed, but a value is missing or not allowed. If the problem is in the request body, ' +
      'the `errors` field of the response locates each invalid value with a JSON Pointer.',
    remedy: 'Correct the values named in the `detail` field.',
  },
  unsupported: {
    status: 422,
    title: 'Feature not supported',
    retryable: false,
    explanation: 'The request uses a feature that this topic or operation does not support.',
    remedy: 'Follow the advice in the `detail` field of the error.',
  },
  'foreign-topic': {
    status: 422,
    title: 'Group does not subscribe to the topic',
    retryable: false,
    explanation: 'The commit has an offset for a topic that the group does not consume.',
    remedy:
      'Commit only offsets of topics that the group consumes, or join the group with a subscription to the topic.',
  },
  'invalid-plan': {
    status: 422,
    title: 'Invalid assignment plan',
    retryable: false,
    explanation:
      'A client submitted an invalid partition assignment plan for a consumer group. A plan must assign each ' +
      'partition to exactly one member, and that member must subscribe to the topic of the partition. The broker ' +
      'ignored the plan and used its built-in sticky assignor.',
    remedy:
      'Correct the assignor in the client. The `fault` field of the error describes the first problem in the ' +
      'plan.',
  },
  'key-required': {
    status: 422,
    title: 'Record key required',
    retryable: false,
    explanation: 'The topic is compacted, so every record must have a key.',
    remedy: 'Set a key on each record.',
  },
  'bad-batch': {
    status: 422,
    title: 'Invalid record batch',
    retryable: false,
    explanation: 'A binary record batch failed validation, for example because its checksum or length is wrong.',
    remedy:
      'Correct the code that encodes the batch. In the error, the `batch` field identifies the invalid batch and ' +
      '`fault` names the check that failed.',
  },
  'delivery-replayed': {
    status: 409,
    title: 'Webhook delivery was replayed',
    retryable: false,
    explanation:
      'The broker has already stored a GitHub webhook request with the same signed body but a different delivery id ' +
      'or content type. This request may be a replay.',
    remedy: 'If the request did not come from GitHub, someone else has the URL of the webhook. Rotate the URL.',
  },
  'key-conflict': {
    status: 422,
    title: 'The key or id is already in use',
    retryable: false,
    explanation:
      'An earlier request used the same `Idempotency-Key` with different content or to create an API key, or the id of ' +
      'a new job belongs to one that is dead, cancelled or removed.',
    remedy: 'Use a new key or id for each distinct request. Send an identical body when you retry.',
  },
  'limit-reached': {
    status: 422,
    title: 'Limit exceeded',
    retryable: false,
    explanation: 'The request would exceed a limit, such as the number of topics, partitions, groups or queues.',
    remedy: 'Send a smaller request or delete unused resources. The `detail` field of the error names the limit.',
  },
  quota: {
    status: 429,
    title: 'Quota exceeded',
    retryable: true,
    explanation:
      'The API key or token has exceeded one of its quotas on this broker: requests per second, bytes per second, ' +
      'or concurrent long polls and streams.',
    remedy: 'Wait for the time given in the `Retry-After` header, or ask an administrator to raise the quota.',
  },
  damaged: {
    status: 500,
    title: 'Stored data is corrupt',
    retryable: false,
    explanation: 'Stored records failed their checksum and cannot be read.',
    remedy:
      'To skip the corrupt records, fetch from the offset in the `nextReadableOffset` field of the error. Run ' +
      '`naru cluster health`, and check the disk of the broker.',
  },
  internal: {
    status: 500,
    title: 'Internal broker error',
    retryable: true,
    explanation: 'The broker encountered an unexpected error.',
    remedy:
      'Before you retry, check the `outcome` field of the error to see whether the request took effect. If the ' +
      'error persists, report it with the output of `naru debug`.',
  },
  'archive-unavailable': {
    status: 503,
    title: 'Archive storage unavailable',
    retryable: true,
    explanation: 'The request needs the archive storage, which failed or did not respond.',
    remedy: 'Retry later. Check the storage service and the credentials of the broker.',
  },
  'issuer-unreachable': {
    status: 503,
    title: 'Token issuer unreachable',
    retryable: true,
    explanation: 'The broker cannot verify the JWT, because it cannot fetch the public keys of the token issuer.',
    remedy: 'Retry later. Check that the broker can reach the issuer.',
  },
  busy: {
    status: 503,
    title: 'Broker is overloaded',
    retryable: true,
    explanation: 'The broker has reached a limit on concurrent work, such as connections or buffered request bytes.',
    remedy: 'Retry with backoff. If the error persists, reduce concurrency or add brokers.',
  },
  'not-enough-replicas': {
    status: 503,
    title: 'Not enough in-sync replicas',
    retryable: true,
    explanation: 'The partition has fewer in-sync replicas than the topic requires for `acks=all`.',
    remedy:
      'Restart the stopped brokers and retry. Alternatively, produce with `acks=1`, which gives weaker durability.',
  },
  'not-leader': {
    status: 503,
    title: 'Broker is not the partition leader',
    retryable: true,
    explanation: 'Another broker leads the partition, and this broker did not forward the request.',
    remedy: 'Retry, or send the request to the broker in the `Naru-Leader` header.',
  },
  'not-coordinator': {
    status: 503,
    title: 'Broker is not the coordinator',
    retryable: true,
    explanation:
      'Another broker coordinates this group, queue, schedule or transaction, or the coordinator is changing.',
    remedy:
      'Retry. If the error has a `leader` field, it identifies the coordinator, and you can send the request ' +
      'directly to that broker.',
  },
  'partition-offline': {
    status: 503,
    title: 'Partition is offline',
    retryable: true,
    explanation:
      'A partition of an internal topic (such as `__groups`) contains a record that the broker could not process, ' +
      'so the broker took the partition offline.',
    remedy:
      'Run `naru cluster health` and check the broker log. If a newer version of Naru wrote the record, upgrade the ' +
      'broker.',
  },
  'no-leader': {
    status: 503,
    title: 'No leader available',
    retryable: true,
    explanation:
      'The partition has no reachable leader, or the cluster has no active controller. This is normal for a few ' +
      'seconds during a failover. A broker that has only just learned of a change to the topic also returns it.',
    remedy: 'Retry with backoff. If the error persists, run `naru cluster health` and restart the stopped brokers.',
  },
  'offsets-pending': {
    status: 503,
    title: 'Offsets are pending in a transaction',
    retryable: true,
    explanation:
      'An open transaction contains an offset commit for this consumer group, so the position of the group is ' +
      'unknown until that transaction ends.',
    remedy:
      'Retry after the transaction ends. A restarted consumer can abort a transaction left open by its previous ' +
      'process. To do so, join the group with `takeOver: true`.',
  },
  'transaction-pending': {
    status: 503,
    title: 'An earlier transaction is still in progress',
    retryable: true,
    explanation:
      'A transaction with the same name or `Idempotency-Key`, or one that precedes the job to cancel, has not ended yet.',
    remedy: 'Retry shortly. `GET /v1/transactions/{transaction}` shows the state of the earlier transaction.',
  },
  'results-unavailable': {
    status: 503,
    title: 'Job results cannot be stored',
    retryable: true,
    explanation: 'The queue could not store the results of the jobs, so it did not acknowledge them.',
    remedy: 'Retry, and extend the leases meanwhile. If the error persists, check the results topic of the queue.',
  },
  'copies-pending': {
    status: 503,
    title: 'Dead-letter copies are pending',
    retryable: true,
    explanation:
      'Some dead records of the queue have not been copied to the dead-letter topic yet. The request cannot proceed' +
      ' until they have been copied.',
    remedy:
      'Retry shortly. To proceed without copying the dead records to the dead-letter topic, set the `deadLetter` ' +
      'setting of the queue to null.',
  },
  'not-in-time': {
    status: 503,
    title: 'Atomic produce timed out',
    retryable: true,
    explanation:
      'The atomic produce request did not finish in time and was aborted. None of its records are committed.',
    remedy: 'Retry the request, with a longer timeout if necessary.',
  },
  'work-overdue': {
    status: 503,
    title: 'Too much unfinished work',
    retryable: true,
    explanation:
      'The topic keeps unfinished records beyond their retention, and a partition has more of them than overdueBytesMax.',
    remedy:
      'Process or skip the backlog of the queue or group that the error names, or raise overdueBytesMax. Writes resume ' +
      'automatically.',
  },
  'disk-low': {
    status: 503,
    title: 'Not enough disk space',
    retryable: true,
    explanation: 'Free disk space is below the minimum, so the broker rejects writes. Reads still work.',
    remedy:
      'Delete files from the disk, enlarge the volume or reduce retention. Writes resume automatically when ' +
      'enough space is available.',
  },
  loading: {
    status: 503,
    title: 'Broker is loading state',
    retryable: true,
    explanation:
      'The broker is still loading a partition or a coordinator, usually after a restart or a leader change, or ' +
      'the restore of a backup has not finished.',
    remedy: 'Retry after the time in `Retry-After`.',
  },
  'shutting-down': {
    status: 503,
    title: 'Broker is shutting down',
    retryable: true,
    explanation: 'The broker is stopping and accepts no new requests.',
    remedy: 'Retry on another broker, or after the restart.',
  },
  'outcome-unknown': {
    status: 504,
    title: 'Outcome unknown',
    retryable: true,
    explanation:
      'The request timed out or the leader changed before the result was confirmed. The request may or may not have' +
      ' taken effect.',
    remedy: 'Retry. To avoid duplicate records, produce with an `Idempotency-Key` or a producer id and sequence.',
  },
} as const satisfies Record<string, ProblemCodeInfo>

export type ProblemCode = keyof typeof problemCodes

/** All problem codes, in catalogue order. */
export const allProblemCodes = Object.keys(problemCodes) as [ProblemCode, ...ProblemCode[]]
