// Keys, and who may do what, as clients send and see them. The grants themselves are judged by core/access, which says what is wrong.

import { z } from '@hono/zod-openapi'
import { ACTIONS, GRANTS_MAX, PATTERNS_MAX, QUOTA_MAX } from '../../../core/access/index.ts'
import { limits } from '../../../core/base/index.ts'
import { TopicName } from './topics.ts'

const Patterns = z
  .array(z.string().regex(/^(?:[A-Za-z0-9._-]{1,249}\*?|\*)$/, 'must be a name, a prefix followed by *, or * alone'))
  .max(PATTERNS_MAX)
  .describe('Names, beginnings of names followed by `*`, or `*` alone for all.')

const GrantShape = z
  .strictObject({
    actions: z.array(z.enum(ACTIONS)).min(1).max(ACTIONS.length),
    topics: Patterns.optional(),
    groups: Patterns.optional().describe('Consumer groups, and queues by their names.'),
    cluster: z
      .literal(true)
      .optional()
      .describe('Needed for `monitor`, `operate` and `access`, which are on the cluster.'),
  })
  .openapi('Grant', {
    description:
      'Actions, and what they are allowed on. Whoever may do anything with a topic or a group may describe it.',
    example: { actions: ['read', 'write'], topics: ['orders', 'logs.*'] },
  })

const Grants = z.array(GrantShape).max(GRANTS_MAX)
const KeyName = z.string().min(1).max(256).describe('For people: what or who the key is for.')
const ExpiresAt = z
  .int()
  .min(0)
  .max(Number.MAX_SAFE_INTEGER)
  .nullable()
  .describe('Milliseconds since 1970; null: never.')

const most = (about: string) => z.int().min(1).max(QUOTA_MAX).optional().describe(about)
const QuotaShape = z
  .strictObject({
    requestsPerS: most('In bursts of two seconds.'),
    produceBytesPerS: most('Uploads go on more slowly beyond it.'),
    fetchBytesPerS: most('What is followed or pushed goes on more slowly beyond it.'),
    waiting: most('Sockets, streams and waiting requests at the same time.'),
  })
  .openapi('Quota', {
    description: 'What each broker gives at most. What is left out is as for everybody: `GET /v1/limits`.',
  })

export const KeyCreateShape = z
  .strictObject({ name: KeyName, grants: Grants, expiresAt: ExpiresAt.optional(), quota: QuotaShape.optional() })
  .openapi('KeyCreate')

export const KeyAlterShape = z
  .strictObject({
    name: KeyName.optional(),
    grants: Grants.optional(),
    expiresAt: ExpiresAt.optional(),
    quota: QuotaShape.optional().describe('Replaces the one before.'),
  })
  .openapi('KeyAlter')

export const KeyRotateShape = z
  .strictObject({
    overlapMs: z
      .int()
      .min(0)
      .max(7 * 24 * 60 * 60_000)
      .default(0)
      .optional()
      .describe('So long the secret before is good, too; 0: not any more.'),
  })
  .openapi('KeyRotate')

export const KeyShape = z
  .object({
    id: z.string(),
    name: z.string(),
    grants: z.array(GrantShape),
    expiresAt: ExpiresAt,
    createdAt: z.int(),
    createdBy: z.string().describe('The principal that made it.'),
    quota: QuotaShape.optional(),
  })
  .openapi('Key')

export const NewKeyShape = KeyShape.extend({
  key: z
    .string()
    .describe('What its holder sends as `Authorization: Bearer …`. It is told this once and stored nowhere.'),
}).openapi('NewKey')

export const KeyListShape = z
  .object({
    keys: z.array(KeyShape),
    after: z.string().nullable().describe('For the next page; null: this is the last.'),
  })
  .openapi('KeyList')

export const KeyRemovedShape = z.object({ id: z.string() }).openapi('KeyRemoved')

const Mode = z
  .enum(['open', 'required'])
  .describe(
    'open: whoever reaches the port may do all · required: every request is held against the grants of its caller.',
  )

export const AccessPutShape = z
  .strictObject({
    mode: Mode.optional(),
    anonymous: z.strictObject({ grants: Grants }).optional().describe('What is allowed without a key.'),
  })
  .openapi('AccessPut')

export const AccessShape = z
  .object({ mode: Mode, anonymous: z.object({ grants: z.array(GrantShape) }) })
  .openapi('Access')

export const WhoAmIShape = z
  .object({
    principal: z.string(),
    access: Mode,
    grants: z.array(GrantShape),
    expiresAt: ExpiresAt,
    quota: QuotaShape.optional().describe('What your key has of its own.'),
  })
  .openapi('WhoAmI')

export const AccessAskShape = z
  .strictObject({
    principal: z.string().optional().describe('Whose right is asked for; your own unless given, which needs `access`.'),
    action: z.enum(ACTIONS),
    topic: z.string().optional(),
    group: z.string().optional().describe('Neither: the cluster is meant.'),
  })
  .openapi('AccessAsk', { example: { action: 'write', topic: 'orders' } })

export const AccessToldShape = z.object({ allowed: z.boolean(), because: z.string() }).openapi('AccessTold')

const Topics = z.array(TopicName).min(1).max(limits.FETCH_TOPICS_MAX)

export const TicketAskShape = z
  .strictObject({
    topics: Topics,
    ttlMs: z.int().min(60_000).max(3_600_000).default(600_000).optional().describe('How long it is good.'),
  })
  .openapi('TicketAsk')

export const TicketShape = z
  .object({
    ticket: z.string().describe('For `ticket=` in the query of a GET, an event stream or a WebSocket.'),
    expiresAt: z.int(),
    url: z.string().describe('The event stream of these topics, for an EventSource.'),
  })
  .openapi('Ticket')

export type KeyView = z.infer<typeof KeyShape>
export type AccessView = z.infer<typeof AccessShape>
export type WhoAmIView = z.infer<typeof WhoAmIShape>
