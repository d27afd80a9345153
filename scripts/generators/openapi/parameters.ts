// Descriptions of path parameters and response headers in the OpenAPI document.

/** Returns the description of each path parameter by name. */
export function pathParameterDescriptions(): Readonly<Record<string, string | undefined>> {
  return {
    topic: 'Name of the topic.',
    partition: 'Partition number, starting at 0.',
    offset: 'Offset of the record in the partition.',
    group: 'Name of the consumer group.',
    member: 'Name of the group member. The client chooses it, and it must be unique within the group.',
    queue: 'Name of the queue.',
    receipt: 'Receipt that was returned when the record was received.',
    scheduled:
      'Id of the delayed record, from the produce response, or `~debounce-ID` for the pending record with that debounce id.',
    schedule: 'Name of the recurring schedule.',
    transaction: 'Id of the transaction, from `POST /v1/transactions`.',
    broker: 'Node id of the broker.',
    key: 'Public id of the API key.',
    recordKey: 'Key of the record, with its bytes percent-encoded.',
    webhook: 'Name of the inbound webhook.',
    secret: 'Secret part of the URL that was returned when the webhook was created or rotated.',
  }
}

/** Returns the descriptions of the headers in successful responses, keyed by operation id and then by header name. */
export function responseHeaderDescriptions(): Readonly<Record<string, Readonly<Record<string, string>> | undefined>> {
  const bounds = {
    'Naru-Log-Start-Offset': 'Offset of the oldest retained record of the partition.',
    'Naru-High-Watermark': 'Offset after the last committed record of the partition.',
  }
  const partition = {
    ...bounds,
    'Naru-Log-End-Offset': 'Offset that the next appended record will get.',
    'Naru-Leader-Epoch': 'Current leader epoch of the partition.',
    'Naru-Partition-State': 'State of the partition: `active` or `retiring`.',
    ETag: 'The log end offset, enclosed in double quotes. Send it as `If-Match` in a conditional produce request.',
  }
  const position = {
    'Naru-Cursor': 'Cursor that marks the position after the returned records. Sent with NDJSON and binary responses.',
    'Naru-Caught-Up': '`true` if an NDJSON or binary response reaches the end of the readable records.',
  }
  const fetched = {
    ...position,
    'Naru-Held-By': 'Has the value `transaction` if reading stopped at the first record of an open transaction.',
    'Naru-Search-Truncated': '`true` if `from=last:N` stopped searching at its limit, so older matches may be missing.',
    'Naru-Before': 'With `from=last:N` and `until`, the `until` of the next older page. Absent if there is none.',
    'Naru-Until': 'With `from=last:N` and `until`, the end of a page that this response has not completed.',
    'Naru-State-Complete': 'Sent while `from=state` reads the state. `true` if this response completes it.',
    'Naru-Served-By': 'Ids of the brokers whose replicas were read. Sent if the request has `replica=nearest`.',
    'Naru-Resets':
      'JSON list of offset resets. The broker resets a read position if the requested offset is unavailable.',
  }
  const fetchedPartition = { ...fetched, ...bounds, 'Naru-Next-Offset': 'Offset of the next record to read.' }
  const produced = {
    'Idempotency-Replayed': '`true` if the response is the stored result of an earlier identical request.',
  }
  const producedToKey = { ...produced, ETag: 'Identifies the last record that the request appended.' }
  const value = {
    'Naru-Key': 'Key of the record, percent-encoded. A binary key is sent in base64, with the prefix `base64:`.',
    'Naru-Timestamp': 'Timestamp of the record in Unix milliseconds.',
    'Naru-Appended-At': 'Time when the broker appended the record, in Unix milliseconds.',
  }
  return {
    getPartition: partition,
    headPartition: partition,
    produce: produced,
    produceToPartition: produced,
    produceTopics: produced,
    fetch: fetched,
    fetchTopics: fetched,
    fetchPartition: fetchedPartition,
    fetchBatches: fetchedPartition,
    getRecordValue: value,
    getKeyValue: {
      ...value,
      ETag: 'Identifies the record. Send it as `If-Match` to update the key, or as `If-None-Match` to wait for a change.',
      'Naru-Partition': 'Partition of the key.',
      'Naru-Offset': 'Offset of the record.',
    },
    putKeyValue: producedToKey,
    deleteKeyValue: producedToKey,
    produceToKey: producedToKey,
    poll: {
      ...position,
      'Naru-Generation': 'Generation number of the consumer group member. Sent with NDJSON responses.',
      'Naru-Member-State': 'State of the consumer group member. Sent with NDJSON responses.',
    },
    receive: {
      'Naru-Full':
        'Partitions in which the queue has reached its limit on unacknowledged and dead records. Sent with NDJSON ' +
        'responses.',
    },
  }
}
