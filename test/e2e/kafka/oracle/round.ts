// One round of the comparison with Kafka. It uses one version of each request, and notes each response under the name of
// its step, without the values that differ between any two clusters.

import { NO_UUID } from '../../../../src/edge/frontends/kafka/protocol/field.ts'
import type { ApiName } from '../../../../src/edge/frontends/kafka/protocol/frames.ts'
import { APIS } from '../../../../src/edge/frontends/kafka/protocol/messages.gen.ts'
import { SimRandom } from '../../../sim/random.ts'
import { waitUntil } from '../../../support/broker-process.ts'
import { decodeBatches } from '../../../support/kafka/batches.ts'
import { type Request, type Response, WireClient } from '../../../support/kafka/wire-client.ts'

/** The responses by step. A step is named like `Fetch v12 past the end #3`, where 3 is the round. */
export type Transcript = Record<string, unknown>

const IGNORED_FIELDS = new Set(['errorMessage', 'batchIndexErrorMessage', 'clusterId', 'logDir', 'documentation'])
/** Of these numbers, only the presence is compared. */
const ARBITRARY_NUMBERS = new Set([
  'port',
  'leaderEpoch',
  'producerId',
  'partitionSize',
  'totalBytes',
  'usableBytes',
  'transactionStartTimeMs',
  'lastTimestamp',
  'heartbeatIntervalMs',
  'memberEpoch',
  'groupEpoch',
  'assignmentEpoch',
])

/** The oldest versions of Kafka 4, where the listener has older ones. old-version-steps.ts covers those. */
export const KAFKA_4_VERSIONS_MIN: Partial<Record<ApiName, number>> = {
  ListOffsets: 1,
  OffsetCommit: 2,
  OffsetFetch: 1,
  CreateTopics: 2,
  DeleteTopics: 1,
  OffsetForLeaderEpoch: 2,
  DescribeAcls: 1,
  DescribeConfigs: 1,
  DescribeLogDirs: 1,
}

export class Round {
  readonly random: SimRandom
  readonly client: WireClient
  /** Starts the names of this round's topics and groups. */
  readonly prefix: string
  /** Overrides the choice of `version`. */
  versions: Partial<Record<ApiName, number>> = {}
  readonly #port: number
  readonly #seed: number
  readonly #number: number
  readonly #transcript: Transcript
  readonly #clients = new DisposableStack()

  constructor(port: number, seed: number, number: number, transcript: Transcript) {
    this.#port = port
    this.#seed = seed
    this.#number = number
    this.#transcript = transcript
    this.random = new SimRandom(seed, `round ${number}`)
    this.prefix = `s${seed}r${number}-`
    this.client = this.connect('main')
  }

  [Symbol.dispose](): void {
    this.#clients.dispose()
  }

  connect(clientId: string): WireClient {
    return Object.assign(this.#clients.use(WireClient.connect(this.#port)), { clientId })
  }

  /** Consecutive rounds go through all versions. The seed decides which versions of different requests meet. */
  version(api: ApiName): number {
    const { versionMax } = APIS[api]
    const versionMin = KAFKA_4_VERSIONS_MIN[api] ?? APIS[api].versionMin
    return (
      this.versions[api] ??
      versionMin + ((this.#number + new SimRandom(this.#seed, api).int(0, 100)) % (versionMax - versionMin + 1))
    )
  }

  /** Sends a request and notes the response, or the part of it that `select` returns. */
  async step<Api extends ApiName>(
    api: Api,
    name: string,
    request: Request<Api>,
    { client = this.client, select }: { client?: WireClient; select?: (response: Response<Api>) => unknown } = {},
  ): Promise<Response<Api>> {
    const step = `${api} v${this.version(api)} ${name} #${this.#number}`
    const response = await client.send(api, request, this.version(api)).catch((cause: unknown) => {
      throw new Error(`${step} failed`, { cause })
    })
    this.#transcript[step] = normalize(select === undefined ? response : select(response), '')
    return response
  }

  /** Creates a topic with two partitions, and waits until they are served. Resolves to its name and id. */
  async createTopic(suffix: string, settings: Record<string, string> = {}): Promise<{ name: string; topicId: string }> {
    const name = this.prefix + suffix
    const configs = Object.entries({ 'retention.ms': '-1', ...settings }).map(([name, value]) => ({ name, value }))
    const created = await this.client.send('CreateTopics', {
      topics: [{ name, numPartitions: 2, replicationFactor: 1, configs }],
    })
    for (const partition of [0, 1])
      await waitUntil(async () => (await this.client.fetch(name, 0, { partition })).errorCode === 0)
    return { name, topicId: created.topics[0].topicId }
  }
}

function normalize(value: unknown, field: string): unknown {
  if (value instanceof Uint8Array) return field === 'records' ? decodeBatches(value) : value.toHex()
  if (typeof value === 'number') return ARBITRARY_NUMBERS.has(field) ? Math.min(value, 0) : value
  if (field === 'topicId') return value !== NO_UUID
  if (field === 'memberId' || field === 'leader') return String(value).split('-')[0]
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) {
    const sortKey = (item: unknown): string =>
      JSON.stringify(item, ['name', 'partitionIndex', 'groupId', 'memberId', 'key'])
    return value.map((item) => normalize(item, '')).sort((a, b) => sortKey(a).localeCompare(sortKey(b)))
  }
  const fields = Object.entries(value).filter(([name]) => !IGNORED_FIELDS.has(name))
  return Object.fromEntries(fields.map(([name, inner]) => [name, normalize(inner, name)]))
}
