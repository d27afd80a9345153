// The settings of a queue that pushes its records to a URL. The signing secret and the header values are kept apart
// from `QueueSettings`, so that no view or reply of the state machine contains them.

import { limits } from '../../../../foundation/base/index.ts'
import { type SettingTable, type SettingValues, withDefaults } from './setting-table.ts'

export const PUSH_SETTINGS = {
  concurrency: {
    kind: 'integer',
    default: 8,
    min: 1,
    max: limits.QUEUE_PUSH_CONCURRENCY_MAX,
    about: 'Maximum number of concurrent requests.',
  },
  /** Covers one request from name resolution to the response status. */
  timeoutMs: {
    kind: 'integer',
    default: 15_000,
    min: limits.QUEUE_PUSH_TIMEOUT_MS_MIN,
    max: limits.QUEUE_PUSH_TIMEOUT_MS_MAX,
    about: 'Time in milliseconds within which the endpoint must respond.',
    help: 'how long the endpoint has to respond',
  },
  format: {
    kind: 'choice',
    default: 'value',
    choices: ['value', 'record', 'cloudevents'],
    about:
      'The request body: `value` is the exact value of the record, `record` is the record as a JSON object, and ' +
      '`cloudevents` is a CloudEvent in structured mode.',
    help: 'request body',
  },
  pauseOnGone: {
    kind: 'boolean',
    default: false,
    isOptional: true,
    about: 'If true, a response with status 410 (Gone) pauses the queue and does not count as a failed attempt.',
    help: 'pause the queue if the endpoint responds with 410 (Gone)',
    negatedHelp: 'treat status 410 like any other failure',
  },
  countAllAttempts: {
    kind: 'boolean',
    default: false,
    isOptional: true,
    about:
      'If true, every request that reaches the endpoint counts as an attempt, also during an outage. `attemptsMax` then ' +
      'limits how often the endpoint runs a job, but a long outage can make jobs dead.',
    help: 'count every request that reaches the endpoint as an attempt, also during an outage',
    negatedHelp: 'spare the attempts of jobs during an outage',
  },
} as const satisfies SettingTable

export interface PushSettings extends SettingValues<typeof PUSH_SETTINGS> {
  /** An absolute, normalized `http` or `https` URL without user information. */
  readonly url: string
  /** The names of the additional request headers. Their values are in `PushCredentials`. */
  readonly headerNames: readonly string[]
  /** The principal that set the URL. Stored from feature level 7. */
  readonly setBy?: string
  /** Why the broker has paused the queue. Present only until the queue is resumed. */
  readonly pauseReason?: string
}

/** A signing secret that a rotation has replaced. Until `expiresAt`, requests also carry a signature made with it. */
interface RotatedPushSecret {
  readonly secret: string
  readonly expiresAt: number
}

export interface PushHeader {
  readonly name: string
  readonly value: string
}

export interface PushCredentials {
  /** The signing secret, in the `whsec_` format of Standard Webhooks. */
  readonly secret: string
  /** The secret that was in use before the last rotation. */
  readonly previous: RotatedPushSecret | null
  /** The secrets of earlier rotations, newest first. Stored from feature level 7, and only together with `previous`. */
  readonly earlier?: readonly RotatedPushSecret[] | undefined
  readonly headers: readonly PushHeader[]
}

/** A change to the push settings. Omitted fields keep their value, or take the default if push is being enabled. */
export interface PushUpdate
  extends Pick<PushSettings, 'url'>, Partial<Omit<PushSettings, 'url' | 'headerNames' | 'setBy' | 'pauseReason'>> {
  readonly headers?: readonly PushHeader[]
  /** The principal that requests the change. It is stored if the URL changes. */
  readonly setBy?: string | undefined
  /** The signing secret to use if push is not yet enabled for the queue. */
  readonly secretIfNew: string
}

/** The default retry schedule of a push queue. The nine attempts span almost 24 hours. */
export const DEFAULT_PUSH_RETRIES = {
  attemptsMax: 9,
  backoffMs: [5_000, 30_000, 300_000, 1_800_000, 7_200_000, 18_000_000, 28_800_000, 28_800_000],
} as const

/** Returns the scheme, host and port of a normalized URL. Unlike the path and query, they never contain a token. */
export function pushOrigin(url: string): string {
  return url.slice(0, url.indexOf('/', 'https://'.length))
}

/** Returns the replaced secrets that have not expired, newest first. */
export function rotatedSecrets({ previous, earlier = [] }: PushCredentials, now: number): RotatedPushSecret[] {
  return previous === null ? [] : [previous, ...earlier].filter(({ expiresAt }) => expiresAt > now)
}

/**
 * Applies an update to the current push settings, which are null if push is not yet enabled. The stored headers are
 * dropped if the URL's origin changes. A caller could otherwise obtain their values by pointing the URL at another
 * server.
 */
export function mergePushUpdate(
  current: PushSettings | null,
  credentials: PushCredentials | null,
  { secretIfNew, headers: givenHeaders, ...given }: PushUpdate,
): { readonly push: PushSettings; readonly credentials: PushCredentials } {
  const isSameOrigin = current !== null && pushOrigin(current.url) === pushOrigin(given.url)
  const headers = givenHeaders ?? (isSameOrigin ? (credentials?.headers ?? []) : [])
  const settings = withDefaults(PUSH_SETTINGS, { ...current, ...given })
  const setBy = current?.url === given.url ? current.setBy : given.setBy
  const pauseReason = current?.pauseReason
  return {
    push: {
      url: given.url,
      ...settings,
      headerNames: headers.map(({ name }) => name),
      ...(setBy !== undefined && { setBy }),
      ...(pauseReason !== undefined && { pauseReason }),
    },
    credentials: { ...(credentials ?? { secret: secretIfNew, previous: null }), headers },
  }
}
