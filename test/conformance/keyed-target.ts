// An in-process broker on which every request requires an API key.

import { expect } from 'bun:test'
import { randomFillSync } from 'node:crypto'
import type { Grant } from '../../src/core/foundation/access/index.ts'
import { parseApiKey, generateApiKey, type QuotaRegistry } from '../../src/edge/auth/index.ts'
import { type TestResponse, sendRequest } from './client.ts'
import { startInProcessTarget } from './target.ts'

export const ADMIN_API_KEY = generateApiKey(randomFillSync)

export class AuthenticatedTarget {
  readonly target: Awaited<ReturnType<typeof startInProcessTarget>>

  private constructor(target: AuthenticatedTarget['target']) {
    this.target = target
  }

  static async start(quotas?: QuotaRegistry): Promise<AuthenticatedTarget> {
    const keyed = new AuthenticatedTarget(await startInProcessTarget(parseApiKey(ADMIN_API_KEY), undefined, { quotas }))
    const closed = await keyed.as(ADMIN_API_KEY, 'PUT', '/v1/access', { mode: 'required' })
    expect(closed.json).toEqual({ mode: 'required', anonymous: { grants: [] } })
    return keyed
  }

  /** Sends a request with the given API key, or without credentials if `key` is null. */
  async as(key: string | null, method: string, path: string, body?: unknown): Promise<TestResponse> {
    const headers = {
      ...(key !== null && { authorization: `Bearer ${key}` }),
      ...(body !== undefined && { 'content-type': 'application/json' }),
    }
    return sendRequest(this.target, method, path, {
      headers,
      ...(body !== undefined && { body: JSON.stringify(body) }),
    })
  }

  async keyFor(grants: readonly Grant[]): Promise<string> {
    const made = await this.as(ADMIN_API_KEY, 'POST', '/v1/keys', { name: 'test', grants })
    expect([made.status, made.text]).toEqual([201, made.text])
    return made.json['key'] as string
  }
}
