// One broker in virtual time, with the steps that the tests of erasure share. Each value is a marker such as `<ann1>`.

import { expect, spyOn } from 'bun:test'
import {
  BackupRun,
  findStoredTopic,
  openBackup,
  prepareRestore,
  prepareTopicRestore,
  readStoredTopic,
} from '../../../src/core/services/backup/index.ts'
import { ErasureService } from '../../../src/core/services/erasure/index.ts'
import { connectTool, createToolContext, type MemoryBackupFiles } from '../../sim/cluster/backup/tool.ts'
import { SimRandom } from '../../sim/random.ts'
import { hasMarker, RECORD } from '../../support/erasure-marker.ts'
import { textOfBytes, textOfFiles } from '../../support/stored-text.ts'
import { FrontEndRig } from './front-end-rig.ts'

const MARKER = /<[a-z]+\d*>/g
export const DAY_MS = 86_400_000
const random = new SimRandom(1, 'tool')

export const markersIn = (texts: Iterable<string>): string[] =>
  [...new Set([...texts].flatMap((text) => text.match(MARKER) ?? []).filter((one) => one.length > 4))].sort()

export class ErasureRig extends FrontEndRig {
  /** The warnings of the backup tool. */
  readonly warnings: string[] = []

  /** Calls the API, and expects success. */
  call(...request: Parameters<FrontEndRig['http']>) {
    const reply = this.http(...request)
    if (!reply.ok) throw new Error(JSON.stringify(reply))
    return reply
  }

  /** The record `ann1` has the key `ann` and the value `<ann1>`. */
  add(path: string, names: string, more: object = {}): this {
    const records = names.split(' ').map((name) => ({ key: name.replace(/\d+$/, ''), value: `<${name}>`, ...more }))
    const [topic, query = ''] = path.split('?')
    this.call('POST', `topics/${topic}/records?${query}`, records)
    return this
  }

  /** Receives the available jobs, and settles each one. Returns their values. */
  work(queue: string, how: 'ack' | 'nack' | 'hold', limit = 100): string[] {
    const path = `topics/${queue.replace('/', '/queues/')}`
    const { records = [] } = this.call('POST', `${path}/receive?limit=${limit}&wait=1s`)
    for (const { receipt, value } of how === 'hold' ? [] : records)
      this.call('POST', `${path}/${how}`, { receipts: [receipt], ...(how === 'ack' && { values: [value] }) })
    this.pass(1_000)
    return records.map(({ value }: { value: string }) => value)
  }

  /** Returns the newest receipt. `remedies` are its entries that need the user's action. */
  receipt(topic: string) {
    const [receipt] = this.call('GET', `topics/${topic}/erasures`).erasures
    const undated = receipt?.leftovers.filter(({ goneBy }: { goneBy: number | null }) => goneBy === null)
    return receipt && { ...receipt, remedies: undated.map(({ message }: { message: string }) => message) }
  }

  /** Returns the newest receipt once it is complete, or after ten minutes. */
  settled(topic: string) {
    for (let i = 0; i < 120 && this.receipt(topic).state === 'pending'; i++) this.pass(5_000)
    return this.receipt(topic)
  }

  erase(topic: string, ...keys: string[]) {
    this.call('POST', `topics/${topic}/erasures`, { keys })
    const receipt = this.settled(topic)
    expect(receipt).toMatchObject({ state: 'complete', obstacles: [] })
    return receipt
  }

  /** Repeats an erasure with the options that its receipt prints. */
  followRemedy(topic: string, ...keys: string[]) {
    const printed: string = this.receipt(topic).remaining.join()
    const untracedIn = Array.from(printed.matchAll(/`--untraced-in (\S+)`/g), ([, name]) => name)
    this.call('POST', `topics/${topic}/erasures`, { keys, untracedIn })
    const { state, remaining } = this.settled(topic)
    expect([state, remaining.join()]).toEqual(['complete', expect.not.stringContaining('feature level')])
  }

  /** Returns once the first round has given its orders. No log obeys them until the returned function is called. */
  eraseWithoutRewrites(topic: string, ...keys: string[]): () => void {
    const plans = spyOn(ErasureService.prototype, 'planFor').mockReturnValue(null)
    this.call('POST', `topics/${topic}/erasures`, { keys })
    this.pass(10_000)
    return () => plans.mockRestore()
  }

  trim(topic: string): void {
    for (const [partition, records] of this.records(topic).entries())
      this.call('POST', `topics/${topic}/trim`, { partition, beforeOffset: (records.at(-1)?.offset ?? -1) + 1 })
  }

  replace(topic: string): this {
    this.call('DELETE', `topics/${topic}`)
    this.pass(10)
    this.call('PUT', `topics/${topic}`, { partitions: 1 })
    return this
  }

  get stored(): string[] {
    const archived = Array.from(this.archive.objects.values(), (bytes) => textOfBytes(bytes, true))
    return markersIn([...archived, ...Array.from(textOfFiles(this.disk), ([, text]) => text)])
  }

  backUp(files: MemoryBackupFiles, keepMs?: number): string {
    this.pass(10)
    return this.run(new BackupRun(this.#tool(files), this.#connect()).run(keepMs)).id
  }

  readBack(files: MemoryBackupFiles, topic: string, point: string): string[] {
    const tool = this.#tool(files)
    const stored = this.run(findStoredTopic(tool, this.run(openBackup(tool)), topic, point))
    const batches = this.run(Array.fromAsync(readStoredTopic(tool, stored)))
    return markersIn(batches.map(({ batch }) => textOfBytes(batch, true)))
  }

  restore(files: MemoryBackupFiles, point: string, options: { keepExpired?: true } = {}): this {
    this.run(this.prepareRestore(files, point, options).run.restore())
    this.pass(5_000)
    return this
  }

  prepareRestore(files: MemoryBackupFiles, point: string, options: { keepExpired?: true } = {}) {
    return this.run(prepareRestore(this.#tool(files), this.#connect(), { point, ...options }))
  }

  restoreTopic(files: MemoryBackupFiles, topic: string): this {
    this.run(this.run(prepareTopicRestore(this.#tool(files), this.#connect(), topic, {})).run.restore())
    return this
  }

  #tool(files: MemoryBackupFiles) {
    return createToolContext(files, this.clock, random, this.warnings)
  }

  #connect() {
    return connectTool((_, run) => run(this.broker), this.clock)
  }
}

export function start(config: object = {}, settings?: ConstructorParameters<typeof FrontEndRig>[0]): ErasureRig {
  const rig = new ErasureRig(settings).start()
  rig.call('PUT', 'topics/t', { partitions: 1, config })
  return rig
}

export const startOnOldFolder = (name: string): ErasureRig => new ErasureRig().startOnOldFolder(name)

export const putSchedule = (rig: ErasureRig, name: string, record: object = RECORD) =>
  rig.call('PUT', `schedules/${name}`, { topic: 't', cron: '0 0 29 2 *', record })

/** Names the topics, or the other entries of the data folder, whose files have the marker, and the archive. */
export function findInFiles(rig: ErasureRig): string[] {
  const paths = [...textOfFiles(rig.disk)].flatMap(([path, text]) => (hasMarker(text) ? [path.split('/')] : []))
  const names = paths.map(([entry, id]) => (entry === 'topics' ? rig.broker.image.topicById(id as never)!.name : entry))
  const isArchived = rig.archive.objects.values().some((bytes) => hasMarker(textOfBytes(bytes, true)))
  return [...new Set(names), ...(isArchived ? ['archive'] : [])].sort()
}
