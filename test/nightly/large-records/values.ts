// Values of the largest size, and clients that carry them.

import { spyOn } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { BrokerSelector } from '../../../src/client/brokers.ts'
import { Consumer, type ConsumerOptions } from '../../../src/client/index.ts'
import { limits } from '../../../src/core/foundation/base/index.ts'

export const recordBytesMax = limits.LARGE_RECORD_BYTES_MAX

export function randomValue(): Uint8Array {
  return randomBytes(recordBytesMax)
}

export function hashOf(value: unknown): string {
  return Bun.SHA256.hash(value as Uint8Array | string, 'hex')
}

/** Reads the first `count` records. */
export async function readHashes(options: ConsumerOptions, count: number): Promise<string[]> {
  const hashes: string[] = []
  for await (const { value } of new Consumer({ from: 'earliest', onInterrupted: () => {}, ...options }))
    if (hashes.push(hashOf(value)) === count) break
  return hashes
}

/** Keeps every client at the broker that it was given, as a load balancer does, until the result is disposed. */
export function ignoreLeaderHints(): Disposable {
  return spyOn(BrokerSelector.prototype, 'usableLeaderUrl').mockReturnValue(null)
}
