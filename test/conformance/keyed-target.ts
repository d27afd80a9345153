// An in-process broker on which every request requires an API key.

import { expect } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import type { Grant } from '../../src/core/access/index.ts'
import { keyPartsOf, newKeyText } from '../../src/edge/auth/index.ts'
import { type Answer, call } from './client.ts'
import { inProcess } from './target.ts'

export const adminText = newKeyText(randomFillSync)

export class KeyedTarget {
  readonly target: Awaited<ReturnType<typeof inProcess>>

  private constructor(target: KeyedTarget['target']) {
    this.target = target
  }

  static async start(): Promise<KeyedTarget> {
    const keyed = new KeyedTarget(await inProcess(keyPartsOf(adminText)))
    const closed = await keyed.as(adminText, 'PUT', '/v1/access', { mode: 'required' })
    expect(closed.json).toEqual({ mode: 'required', anonymous: { grants: [] } })
    return keyed
  }

  /** Sends a request with the given API key, or without credentials if `key` is null. */
  async as(key: string | null, method: string, path: string, body?: unknown): Promise<Answer> {
    const headers = {
      ...(key !== null && { authorization: `Bearer ${key}` }),
      ...(body !== undefined && { 'content-type': 'application/json' }),
    }
    return call(this.target, method, path, { headers, ...(body !== undefined && { body: JSON.stringify(body) }) })
  }

  async keyFor(grants: readonly Grant[]): Promise<string> {
    const made = await this.as(adminText, 'POST', '/v1/keys', { name: 'test', grants })
    expect([made.status, made.text]).toEqual([201, made.text])
    return made.json['key'] as string
  }
}
