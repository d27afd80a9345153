// One broker in virtual time, with the steps that the tests of keeping jobs and keys share.

import { WorkMonitor } from '../../../src/core/health/work-monitor.ts'
import { DAY_MS, ErasureRig } from './erasure-rig.ts'

/** Covers a round of housekeeping that finds a cleanup due, its release, and the rounds that carry it out. */
const CLEANUP_MS = 50_000

export class KeepingRig extends ErasureRig {
  /** Stops the broker for some days, and then lets it clean up. */
  skip(days: number): this {
    this.restart(days * DAY_MS).pass(CLEANUP_MS)
    return this
  }

  /** The stored values of a topic, in order. A tombstone is the empty string. */
  values(topic: string): string[] {
    return this.records(topic).flatMap((records) => records.map(({ value }) => value.replaceAll(/["<>]/g, '')))
  }

  /** Returns the value and the source of a setting. */
  setting(topic: string, name: string): string {
    const { value, source } = this.call('GET', `topics/${topic}`).config[name]
    return `${value} (${source})`
  }

  /** Returns null if the key does not exist. */
  key(topic: string, key: string): string | null {
    const text = this.text(`topics/${topic}/keys/${key}`)
    return /<(\w+)>/.exec(text)?.[1] ?? null
  }

  /** Receives the available jobs. `fate` says how to settle each, and null leaves it running. Returns their values. */
  serveQueue(path: string, fate: (value: string) => 'ack' | 'dead' | 'retry' | null = () => 'ack'): string[] {
    const { records = [] } = this.call('POST', `${path}/receive?limit=100&wait=1s`)
    return records.map(({ receipt, value }: { receipt: string; value: string }) => {
      const name = value.slice(1, -1)
      const [how, receipts] = [fate(name), [receipt]]
      if (how === 'ack') this.call('POST', `${path}/ack`, { receipts })
      if (how === 'dead') this.call('POST', `${path}/nack`, { receipts, dead: true })
      if (how === 'retry') this.call('POST', `${path}/nack`, { receipts, delayMs: 20 * DAY_MS })
      return name
    })
  }

  /** The findings about unfinished work. */
  get risks(): string[] {
    const monitor = new WorkMonitor(this.broker)
    this.run(monitor.measure())
    return monitor.findings.map(({ code, subject }) => `${code} ${subject.queue ?? subject.topic}`)
  }
}
