// Does the same work as `copier.ts` with the client library's `consumer.transact`, in a separate process that the test
// kills with SIGKILL. The client must recover from every broker failure automatically.

import { Consumer, Producer } from '../../../src/client/index.ts'
import type { CopiedRecordValue } from './copier.ts'

export interface ClientCopyWorkerOptions {
  readonly urls: readonly string[]
  readonly group: string
  readonly input: string
  readonly output: string
  readonly prefetchRecords: number
  readonly sessionMs: number
}

export class ClientCopyWorker {
  /** Always 0, because the child process does not report its transaction count. */
  readonly transactions = 0
  failure: Error | null = null
  readonly #process: Bun.Subprocess<'pipe', 'ignore', 'pipe'>
  #isOver = false

  constructor(orders: ClientCopyWorkerOptions) {
    this.#process = Bun.spawn(['bun', import.meta.path, JSON.stringify(orders)], {
      stdin: 'pipe',
      stdout: 'ignore',
      stderr: 'pipe',
    })
    void this.#watch()
  }

  async die(): Promise<void> {
    this.#isOver = true
    this.#process.kill('SIGKILL')
    await this.#process.exited
  }

  async #watch(): Promise<void> {
    const said = await this.#process.stderr.text()
    if (!this.#isOver) this.failure = new Error(`a worker exited unexpectedly: ${said}`)
  }
}

async function copy({ urls, group, input, output, ...options }: ClientCopyWorkerOptions): Promise<void> {
  const producer = new Producer({ brokers: urls })
  const consumer = new Consumer({ brokers: urls, topics: input, group, ...options })
  await consumer.transact(producer, ({ records }, transaction) => {
    const of = crypto.randomUUID()
    for (const { key, value } of records) {
      const { n } = value as { n: number }
      const copied: CopiedRecordValue = { n, key: key as string, of, count: records.length }
      transaction.add(output, { key: copied.key, value: copied })
    }
  })
}

if (import.meta.main) {
  // Exit when the parent closes stdin, so that this process does not outlive a failed run.
  process.stdin.resume().on('end', () => process.exit())
  await copy(JSON.parse(process.argv[2]) as ClientCopyWorkerOptions)
}
