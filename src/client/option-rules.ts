// Validates the options of a client class against a table that has one rule for each option.

import { isValidGroupName } from '../core/foundation/base/index.ts'
import { type FieldOptions, refuseUnknownOptions } from './unknown-fields.ts'
import type { ClientWarnings } from './warnings.ts'

/** The longest delay that `setTimeout` supports. If the delay is longer, `setTimeout` runs the callback immediately. */
export const TIMER_MS_MAX = 2 ** 31 - 1

export interface OptionRule {
  /** Completes the sentence `The "name" option must be …`. */
  readonly expected: string
  /** Returns the value to use, or undefined if the given value is invalid. */
  readonly read: (value: unknown) => unknown
  readonly isRequired?: true
  /** If true, an invalid value causes a warning and the default applies. */
  readonly isLenient?: true
  /** If true, the value is a function that is called with the user's options object as `this`. */
  readonly isMethod?: true
}

/**
 * A rule for each option. An option without a rule is a compile error. A large table is built in a pure call, so that a
 * bundler can drop it together with its class.
 */
export type OptionRules<Options> = { readonly [Name in keyof Options]-?: OptionRule }

/**
 * The options that a class ignores if they belong to another one, because applications share one configuration object
 * between classes. An option that selects records is not among them.
 */
const SHARED_OPTIONS = (
  'ticket tracing timeoutMs schema parse valueFormat topic topics queue queues ' +
  'lingerMs batchBytes recordBytesMax bufferBytes compression idempotence inFlightMax acks deliveryTimeoutMs ' +
  'requestTimeoutMs metadataMs createTopics onError ' +
  'group member delivery assignor sessionMs pollMs rebalanceMs static onAssigned onRevoked onLost isolation onInvalid ' +
  'transports prefetchRecords prefetchBytes pageBytes onReset onStateComplete onInterrupted onConnected ' +
  'name concurrency leaseMs provisionalAcks onCompleted onFailed onDead'
).split(' ')

/** A class that delivers no records can also ignore the options that select them, unless a record has such a field. */
export const WRITER_FIELDS: FieldOptions = { tolerated: [...SHARED_OPTIONS, 'from', 'cursor', 'recordKeys'] }

/**
 * Returns a copy of the options with normalized values. An option that is null or undefined is left out. A tolerated
 * option, which by default is one of another class, causes a warning.
 *
 * @throws {TypeError} If an option is unknown, or is invalid and its rule is not lenient. The message names the option.
 */
export function checkOptions<Options extends object>(
  given: Options,
  rules: Readonly<Record<string, OptionRule>>,
  warnings: ClientWarnings,
  { advice, tolerated = SHARED_OPTIONS }: FieldOptions = {},
): Options {
  if (typeof given !== 'object' || given === null)
    throw new TypeError('The options must be an object, such as { brokers: "http://localhost:7070" }')
  const checked: Record<string, unknown> = {}
  for (const [name, { expected, read, isRequired, isLenient, isMethod }] of Object.entries(rules)) {
    const value = (given as Record<string, unknown>)[name]
    if ((value === undefined || value === null) && isRequired !== true) continue
    const result = read(value)
    if (result !== undefined) {
      checked[name] = isMethod === true ? (result as () => unknown).bind(given) : result
      continue
    }
    const reason = `must be ${expected}, got ${describeValue(name, value)}`
    if (isLenient !== true) throw new TypeError(`The "${name}" option ${reason}`)
    warnings.ignoredOption(name, reason)
  }
  refuseUnknownOptions(given, Object.keys(rules), { advice, tolerated })
  for (const [name, value] of Object.entries(given))
    if (!Object.hasOwn(rules, name) && value !== undefined) warnings.ignoredOption(name, 'belongs to another class')
  return checked as Options
}

/** Refuses a generator function. Calling it runs none of its code, so its records would count as processed. */
export function checkHandler(handler: unknown): void {
  if (Object.prototype.toString.call(handler).endsWith('GeneratorFunction]'))
    throw new TypeError('The handler cannot be a generator function. Use a plain or async function.')
}

/** The rules for the kinds of values that options have. */
export const rule = {
  /** Accepts the values that `isValid` accepts. */
  where(expected: string, isValid: (value: unknown) => boolean): OptionRule {
    return { expected, read: (value) => (isValid(value) ? value : undefined) }
  },

  required(optional: OptionRule): OptionRule {
    return { ...optional, isRequired: true }
  },

  lenient(strict: OptionRule): OptionRule {
    return { ...strict, isLenient: true }
  },

  /** Accepts a number, or a string that contains one, such as the value of an environment variable. */
  number(expected: string, isValid: (value: number) => boolean): OptionRule {
    const read = (value: unknown): number | undefined => {
      const number = typeof value === 'string' && value.trim() !== '' ? Number(value) : value
      return typeof number === 'number' && isValid(number) ? number : undefined
    }
    return { expected, read }
  },

  integer(min: number, max = Number.MAX_SAFE_INTEGER): OptionRule {
    const bounds = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `between ${min} and ${max}`
    return rule.number(`an integer ${bounds}`, (value) => Number.isInteger(value) && value >= min && value <= max)
  },

  /** Accepts a duration for a timer. A longer one than timers support, including `Infinity`, becomes about 24 days. */
  duration({ allowsZero = false } = {}): OptionRule {
    const { expected, read } = allowsZero
      ? rule.number('0 or greater', (ms) => ms >= 0)
      : rule.number('greater than 0', (ms) => ms > 0)
    const shorten = (ms: unknown): unknown => (typeof ms === 'number' ? Math.min(ms, TIMER_MS_MAX) : ms)
    return { expected, read: (value) => shorten(read(value === '' ? 0 : value)) }
  },

  /** Accepts one of `choices`. `aliases` maps other spellings to a choice. */
  oneOf(choices: readonly string[], aliases: Readonly<Record<string, string>> = {}): OptionRule {
    const read = (value: unknown): string | undefined => {
      const text =
        typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean' ? String(value) : '?'
      return choices.includes(text) ? text : Object.hasOwn(aliases, text) ? aliases[text] : undefined
    }
    return { expected: `one of ${choices.map((choice) => `'${choice}'`).join(', ')}`, read }
  },

  /** Accepts a list or set of at least `min` items that `item` accepts. With `allowsOne`, also accepts a single item. */
  listOf(item: OptionRule, { min = 1, max = Infinity, allowsOne = false } = {}): OptionRule {
    const read = (value: unknown): unknown[] | undefined => {
      const isList = typeof value === 'object' && value !== null && Symbol.iterator in value
      if (!isList && !allowsOne) return undefined
      const items = (isList ? [...(value as Iterable<unknown>)] : [value]).map((one) => item.read(one))
      return items.length >= min && items.length <= max && !items.includes(undefined) ? items : undefined
    }
    const size = max === Infinity ? `at least ${min}` : `${min} to ${max}`
    const expected = allowsOne
      ? `${item.expected}, or an array of ${size}`
      : `an array of ${size} items, each ${item.expected}`
    return { expected, read }
  },

  boolean: {
    expected: 'true or false',
    read: (value) => (typeof value === 'boolean' ? value : undefined),
    isLenient: true,
  } satisfies OptionRule as OptionRule,

  callback: {
    expected: 'a function',
    read: (value) => (typeof value === 'function' ? value : undefined),
    isLenient: true,
    isMethod: true,
  } satisfies OptionRule as OptionRule,

  /** In the name of a Kafka group, `~XX` stands for a byte that other names cannot have. */
  groupName: {
    expected: 'a name of 1 to 249 characters from A-Z a-z 0-9 . _ -',
    read: (value) => {
      const text = typeof value === 'number' ? String(value) : value
      return typeof text === 'string' && isValidGroupName(text) ? text : undefined
    },
  } satisfies OptionRule as OptionRule,

  /** The name of a topic, queue or member. */
  name: {
    expected: 'a name of 1 to 249 characters from A-Z a-z 0-9 . _ -',
    read: (value) => {
      const text = typeof value === 'number' ? String(value) : value
      return typeof text === 'string' && /^(?!\.\.?$)[\w.-]{1,249}$/.test(text) ? text : undefined
    },
  } satisfies OptionRule as OptionRule,
}

/** The rule for an API key or ticket. */
export const CREDENTIAL_RULE = rule.where(
  'a string of visible ASCII characters, or a function that returns one',
  (value) => typeof value === 'function' || (typeof value === 'string' && /^[ -~]*$/.test(value.trim())),
)

/** The rules for the options that every client class has. */
export const CONNECTION_RULES = {
  brokers: rule.required(
    rule.listOf(
      { expected: 'an http:// or https:// URL, such as http://localhost:7070', read: readBrokerUrl },
      { allowsOne: true },
    ),
  ),
  // `key: isProduction && secret` gives false, which means no key.
  key: { ...CREDENTIAL_RULE, read: (value: unknown) => (value === false ? null : CREDENTIAL_RULE.read(value)) },
  followLeader: /* @__PURE__ */ rule.lenient(/* @__PURE__ */ rule.oneOf(['listed', 'any', 'none'])),
  onWarning: rule.callback,
}

/** A web page may also give a path on its own origin, such as `/naru`. */
function readBrokerUrl(given: unknown): string | undefined {
  if (typeof given !== 'string') return undefined
  const url = /^\/(?!\/)/.test(given)
    ? `${(globalThis as { location?: { origin: string } }).location?.origin}${given}`
    : given
  return /^https?:\/\//.test(url) && isUrl(url) ? url : undefined
}

function isUrl(text: string): boolean {
  try {
    return new URL(text).host !== ''
  } catch {
    return false
  }
}

/** Describes a value for an error message. Credentials are never shown. */
function describeValue(name: string, value: unknown): string {
  if (name === 'key' || name === 'ticket') return `another ${typeof value}`
  if (Array.isArray(value)) return `[${value.slice(0, 5).map((item) => describeValue(name, item))}]`
  if (typeof value === 'string')
    return JSON.stringify(value.includes('@') && name === 'brokers' ? value.replace(/.*@/s, '…@') : value.slice(0, 100))
  if (typeof value === 'function') return 'a function'
  return typeof value === 'object' && value !== null ? 'an object' : String(value)
}
