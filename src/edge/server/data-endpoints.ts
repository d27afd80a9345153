// The ids, methods and paths of the record routes. Their OpenAPI definitions are in
// `scripts/generators/openapi/data-operations.ts`.

export const dataEndpoints = [
  { id: 'produce', method: 'POST', path: '/v1/topics/{topic}/records' },
  { id: 'produceToPartition', method: 'POST', path: '/v1/topics/{topic}/partitions/{partition}/records' },
  { id: 'produceBatches', method: 'POST', path: '/v1/topics/{topic}/partitions/{partition}/batches' },
  { id: 'deliverWebhook', method: 'POST', path: '/hooks/{secret}' },
  { id: 'produceTopics', method: 'POST', path: '/v1/records' },
  { id: 'fetch', method: 'GET', path: '/v1/topics/{topic}/records' },
  { id: 'fetchPartition', method: 'GET', path: '/v1/topics/{topic}/partitions/{partition}/records' },
  { id: 'fetchTopics', method: 'GET', path: '/v1/records' },
  { id: 'stream', method: 'GET', path: '/v1/topics/{topic}/records/stream' },
  { id: 'streamTopics', method: 'GET', path: '/v1/records/stream' },
  { id: 'search', method: 'GET', path: '/v1/topics/{topic}/search' },
  { id: 'fetchBatches', method: 'GET', path: '/v1/topics/{topic}/partitions/{partition}/batches' },
  { id: 'getRecordValue', method: 'GET', path: '/v1/topics/{topic}/partitions/{partition}/records/{offset}' },
  { id: 'listRecordKeys', method: 'GET', path: '/v1/topics/{topic}/keys' },
  { id: 'getKeyValue', method: 'GET', path: '/v1/topics/{topic}/keys/{recordKey}' },
  { id: 'putKeyValue', method: 'PUT', path: '/v1/topics/{topic}/keys/{recordKey}' },
  { id: 'deleteKeyValue', method: 'DELETE', path: '/v1/topics/{topic}/keys/{recordKey}' },
  { id: 'produceToKey', method: 'POST', path: '/v1/topics/{topic}/keys/{recordKey}/records' },
  { id: 'poll', method: 'POST', path: '/v1/groups/{group}/members/{member}/poll' },
  { id: 'receive', method: 'POST', path: '/v1/topics/{topic}/queues/{queue}/receive' },
  { id: 'getQueueRecords', method: 'GET', path: '/v1/topics/{topic}/queues/{queue}/records' },
  { id: 'addJobs', method: 'POST', path: '/v1/queues/{queue}/jobs' },
] as const

export type DataEndpoint = (typeof dataEndpoints)[number]
export type DataOperationId = DataEndpoint['id']
