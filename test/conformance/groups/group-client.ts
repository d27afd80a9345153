// Helpers for the consumer group tests: joining, polling, committing and describing a group over HTTP.

import { expect } from 'bun:test'
import { type TestResponse, sendRequest, sendGet, sendPost, type FetchedRecord, sendJson } from '../client.ts'
import type { ConformanceTarget } from '../target.ts'

export interface GroupPollResponse {
  readonly state: string
  readonly generation: number
  readonly records: readonly FetchedRecord[]
  readonly cursor: string
  readonly caughtUp: boolean
  readonly partitions: readonly { topic: string; partition: number; nextOffset: number; problem?: unknown }[]
  readonly resets?: readonly unknown[]
  readonly plan?: AssignmentPlanRequest
}

export interface AssignmentPlanRequest {
  readonly epoch: number
  readonly members: readonly { member: string; topics: readonly string[] }[]
  readonly partitions: readonly { topic: string; partitions: readonly number[] }[]
}

export interface MemberStatusResponse {
  readonly state: string
  readonly generation: number
  readonly assignment: readonly { topic: string; partitions: readonly number[] }[]
  readonly revoke?: readonly { topic: string; partitions: readonly number[] }[]
  readonly leader: string | null
  readonly heartbeatMs: number
  readonly plan?: AssignmentPlanRequest
}

let groups = 0

/** Returns a group name that no other test uses. */
export function uniqueGroupName(): string {
  return `g${groups++}`
}

/** An HTTP client for one consumer group on a test target. */
export class GroupTestClient {
  readonly path: string

  constructor(
    readonly target: () => ConformanceTarget,
    readonly group: string,
  ) {
    this.path = `/v1/groups/${group}`
  }

  member(name: string): string {
    return `${this.path}/members/${name}`
  }

  /** Joins the group. A join is idempotent, so it is repeated if it times out on a busy host. */
  async join(name: string, ask: Record<string, unknown>): Promise<MemberStatusResponse> {
    for (;;) {
      const answer = await sendJson(this.target(), 'PUT', this.member(name), ask)
      if (answer.status !== 504) return expectOk(answer) as unknown as MemberStatusResponse
    }
  }

  tryPoll(name: string, query = ''): Promise<TestResponse> {
    return sendRequest(this.target(), 'POST', `${this.member(name)}/poll?${query}`)
  }

  async poll(name: string, query = ''): Promise<GroupPollResponse> {
    return expectOk(await this.tryPoll(name, query)) as unknown as GroupPollResponse
  }

  async heartbeat(name: string, body: Record<string, unknown> = {}, query = ''): Promise<MemberStatusResponse> {
    const answer = await sendJson(this.target(), 'POST', `${this.member(name)}/heartbeat?${query}`, body)
    return expectOk(answer) as unknown as MemberStatusResponse
  }

  async leave(name: string): Promise<void> {
    expectOk(await sendRequest(this.target(), 'DELETE', this.member(name)))
  }

  async describe(): Promise<TestResponse['json']> {
    return expectOk(await sendGet(this.target(), this.path))
  }

  /** Returns the committed offsets, keyed by `topic/partition`. */
  async committed(): Promise<Record<string, number>> {
    const { offsets } = expectOk(await sendGet(this.target(), `${this.path}/offsets`)) as unknown as {
      offsets: { topic: string; partition: number; nextOffset: number }[]
    }
    return Object.fromEntries(offsets.map(({ topic, partition, nextOffset }) => [`${topic}/${partition}`, nextOffset]))
  }

  putOffsets(body: Record<string, unknown>): Promise<TestResponse> {
    return sendJson(this.target(), 'PUT', `${this.path}/offsets`, body)
  }

  reset(body: Record<string, unknown>): Promise<TestResponse> {
    return sendJson(this.target(), 'POST', `${this.path}/offsets/reset`, body)
  }

  putPlan(body: Record<string, unknown>): Promise<TestResponse> {
    return sendJson(this.target(), 'PUT', `${this.path}/plan`, body)
  }
}

export function expectOk(answer: TestResponse): TestResponse['json'] {
  expect([answer.status, answer.text]).toEqual([200, answer.text])
  return answer.json
}

/** Produces `count` records to a partition, with the values 0 to `count` − 1. */
export async function fillPartition(
  target: ConformanceTarget,
  topic: string,
  partition: number,
  count: number,
): Promise<void> {
  const lines = Array.from({ length: count }, (_, i) => `${i}\n`).join('')
  const path = `/v1/topics/${topic}/partitions/${partition}/records`
  expectOk(await sendPost(target, path, lines, { 'content-type': 'application/x-ndjson' }))
}

export function listAssignedPartitions(assignment: MemberStatusResponse['assignment'] | undefined): string[] {
  return (assignment ?? []).flatMap(({ topic, partitions }) => partitions.map((p) => `${topic}/${p}`))
}
