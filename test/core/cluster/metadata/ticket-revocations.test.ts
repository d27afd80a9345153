// The revocations of tickets in the metadata, compared with a model that never forgets.

import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import { decideAccessCommand } from '../../../../src/core/cluster/metadata/access.ts'
import { accessSnapshotRecords, applyAccessRecord } from '../../../../src/core/cluster/metadata/access/access-image.ts'
import { REVOCATION_PERIOD_MS } from '../../../../src/core/cluster/metadata/access/ticket-revocations.ts'
import type { AccessRecord } from '../../../../src/core/cluster/metadata/access/access-records.ts'
import {
  type AccessImage,
  ADMIN_PRINCIPAL,
  isTicketRevoked,
  newlyRevokedSubjects,
  OPEN_ACCESS_IMAGE,
  type RevocableTicket,
  revocationShares,
} from '../../../../src/core/cluster/metadata/index.ts'
import { limits } from '../../../../src/core/foundation/base/index.ts'

const START_MS = 400_000 * REVOCATION_PERIOD_MS
const HOUR_MS = 3_600_000
const [APP, OTHER] = ['jwt:corp/app', 'jwt:corp/other']

class Controller {
  access: AccessImage = { ...OPEN_ACCESS_IMAGE, mode: 'required' }
  nowMs = START_MS

  revoke(
    creator: string,
    subjects: string[],
    { by = ADMIN_PRINCIPAL, topics }: { by?: string; topics?: string[] } = {},
  ): string {
    const command = { kind: 'revoke-tickets', by, creator, subjects, ...(topics && { topics }) } as const
    const { records, reply } = decideAccessCommand(this.access, command, this.nowMs)
    this.access = (records as AccessRecord[]).reduce(applyAccessRecord, this.access)
    return reply.kind === 'access-refused' ? reply.why : reply.kind
  }
}

test('a ticket stays revoked for ever, and one that can still be valid is revoked only by its own revocation', async () => {
  const step = fc.record({
    creator: fc.constantFrom(APP, OTHER),
    subjectHash: fc.constantFrom('ann', 'bob'),
    topics: fc.subarray(['chat', 'shop.a', 'shop.b'], { minLength: 1 }),
    revokes: fc.constantFrom('nothing', 'own', 'all', 'chat', 'shop.*', 'shop.a'),
    passMs: fc.constantFrom(0, 1, 600_000, HOUR_MS, 30 * HOUR_MS),
    isBackward: fc.nat(40).map((draw) => draw === 7),
  })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 30, size: 'max' }), (steps) => {
      const controller = new Controller()
      const tickets: (RevocableTicket & { isRevoked: boolean; createdAtMs: number })[] = []
      const isClockSteady = steps.every(({ isBackward }) => !isBackward)
      for (const { creator, subjectHash, topics, revokes, passMs, isBackward } of steps) {
        const before = controller.access.revocations
        tickets.push({
          creator,
          subjectHashes: [subjectHash],
          topics,
          sequence: before.latest,
          isRevoked: false,
          createdAtMs: controller.nowMs,
        })
        controller.nowMs += isBackward ? -passMs : passMs
        if (revokes === 'own' || revokes === 'all') controller.revoke(revokes === 'own' ? creator : '*', [subjectHash])
        else if (revokes !== 'nothing') controller.revoke(creator, [subjectHash], { by: creator, topics: [revokes] })
        const { revocations } = controller.access
        const reloaded = [...accessSnapshotRecords(controller.access)].reduce(applyAccessRecord, OPEN_ACCESS_IMAGE)
        expect(reloaded.revocations).toMatchObject({ latest: revocations.latest, horizon: revocations.horizon })
        const notified = newlyRevokedSubjects(before, revocations)
        for (const ticket of tickets) {
          ticket.isRevoked ||=
            ticket.subjectHashes[0] === subjectHash &&
            (revokes === 'all' ||
              (revokes === 'own' && ticket.creator === creator) ||
              ticket.topics.some((topic) => topic.startsWith(revokes.replace('*', ''))))
          const isRevoked = isTicketRevoked(revocations, ticket)
          if (ticket.isRevoked || (isClockSteady && controller.nowMs - ticket.createdAtMs <= HOUR_MS))
            expect(isRevoked).toBe(ticket.isRevoked)
          expect(isTicketRevoked(reloaded.revocations, ticket)).toBe(isRevoked)
          if (isRevoked && !isTicketRevoked(before, ticket) && notified !== null)
            expect(notified).toContain(ticket.subjectHashes[0])
        }
      }
    }),
    { numRuns: 300 },
  )
})

test('a creator that has used its share is refused until the next period, and leaves room for the others', () => {
  const controller = new Controller()
  const share = limits.TICKET_REVOCATIONS_MAX / 2
  for (let first = 0; first < share; first += 100)
    controller.revoke(
      APP,
      Array.from({ length: 100 }, (_, index) => `user-${first + index}`),
    )
  expect(controller.revoke(APP, ['one-more'])).toBe('too-many-revocations')
  expect(controller.revoke(APP, ['user-7'])).toBe('tickets-revoked')
  expect(controller.revoke(OTHER, ['one-more'])).toBe('tickets-revoked')
  expect(controller.revoke(OTHER, ['two-more'])).toBe('tickets-revoked')
  expect(
    Object.fromEntries(
      [...revocationShares(controller.access.revocations, START_MS)].map(({ principal, max }) => [principal, max]),
    ),
  ).toEqual({ [APP]: share - 1, [OTHER]: share / 2 })
  expect(controller.revoke(APP, ['one-more'])).toBe('too-many-revocations')
  // The others have made its share smaller than its use, but a user who is already listed needs no room.
  expect(controller.revoke(APP, ['user-7'])).toBe('tickets-revoked')
  controller.nowMs += REVOCATION_PERIOD_MS
  expect(controller.revoke(APP, ['one-more'])).toBe('tickets-revoked')
  expect(
    isTicketRevoked(controller.access.revocations, {
      creator: APP,
      subjectHashes: ['user-0'],
      sequence: 0,
      topics: [],
    }),
  ).toBe(true)
})

test('the controller refuses a revocation for an unknown key, and of the tickets of others', () => {
  const controller = new Controller()
  expect(controller.revoke('key:abcdefghijkl', ['ann'])).toBe('unknown-key')
  expect(controller.revoke('*', ['ann'], { by: 'anonymous' })).toBe('not-allowed')
  expect([...accessSnapshotRecords(controller.access)].map(({ kind }) => kind)).toEqual(['access-set'])
  expect(controller.revoke('anonymous', ['ann'], { by: 'anonymous' })).toBe('tickets-revoked')
  expect(controller.revoke(ADMIN_PRINCIPAL, ['ann'])).toBe('tickets-revoked')
})

test('the controller refuses a revocation on a topic that the key may neither read nor write', () => {
  const controller = new Controller()
  const [id, hash] = ['abcdefghijkl', 'a'.repeat(64)]
  const grants = [
    { actions: ['write'], topics: ['chat'] },
    { actions: ['alter'], topics: ['shop'] },
  ] as const
  const key = { id, name: '', grants, expiresAt: null, createdAt: 0, createdBy: '', secrets: [{ hash, until: null }] }
  controller.access = applyAccessRecord(controller.access, { kind: 'key-put', ...key })
  const revoke = (...topics: string[]) => controller.revoke(`key:${id}`, ['ann'], { by: `key:${id}`, topics })
  expect([revoke('chat', 'shop'), revoke('*'), revoke('chat')]).toEqual([
    'not-allowed',
    'not-allowed',
    'tickets-revoked',
  ])
})

test('a snapshot stores the topics of many revocations once for each hundred users, and loses none', () => {
  const controller = new Controller()
  const users = Array.from({ length: 250 }, (_, index) => `user-${index}`)
  for (const user of users) controller.revoke(APP, [user], { by: APP, topics: ['chat'] })
  const records = [...accessSnapshotRecords(controller.access)]
  expect(records.flatMap((record) => ('revoked' in record ? record.revoked.length : []))).toEqual([100, 100, 50])
  const { revocations } = records.reduce(applyAccessRecord, OPEN_ACCESS_IMAGE)
  const ticket = { creator: OTHER, sequence: 0, topics: ['chat'] }
  expect(
    users.filter((subjectHash) => !isTicketRevoked(revocations, { ...ticket, subjectHashes: [subjectHash] })),
  ).toEqual([])
})
