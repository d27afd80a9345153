// Describes the settings of a queue: their explanations, how they are displayed, and how form input is parsed.

import type { Queue, QueuePut } from '../../../../../openapi/client/types.gen.ts'
import { splitCommaList } from '../parts/form-field.tsx'
import { escapeBidiControls, formatCount, formatExactDuration } from '../parts/format.ts'

export interface QueueSetting {
  readonly name: keyof QueuePut & keyof Queue
  readonly explanation: string
  readonly format: (queue: Queue) => string
  /** Converts form input to the value of the request field. Omitted if the setting cannot be changed. */
  readonly parse?: (text: string) => unknown
  readonly pattern?: string
  readonly choices?: Readonly<Record<string, string>>
  /** Whether empty input is valid. */
  readonly isOptional?: boolean
}

export const INTEGER_PATTERN = String.raw`\d{1,15}`
const BOOLEAN = { choices: { false: 'false', true: 'true' }, parse: (text: string) => text === 'true' }
const parseLimit = (text: string): number | null => (text === '' ? null : Number(text))

export const QUEUE_SETTINGS: readonly QueueSetting[] = [
  {
    name: 'attemptsMax',
    explanation: 'Number of failed attempts after which a record is dead (no longer retried). 0 means no limit.',
    format: ({ attemptsMax }) => (attemptsMax === 0 ? 'no limit' : formatCount(attemptsMax)),
    parse: Number,
    pattern: INTEGER_PATTERN,
  },
  {
    name: 'backoffMs',
    explanation:
      'Comma-separated delays in milliseconds before each retry. The last delay applies to all further retries.',
    format: ({ backoffMs }) => backoffMs.map(formatExactDuration).join(', '),
    parse: (text) => splitCommaList(text).map(Number),
    pattern: String.raw`\d{1,15}( *, *\d{1,15})*`,
  },
  {
    name: 'leaseMs',
    explanation:
      'Time in milliseconds that a worker has to acknowledge a record or extend its lease before the attempt fails.',
    format: ({ leaseMs }) => formatExactDuration(leaseMs),
    parse: Number,
    pattern: INTEGER_PATTERN,
  },
  {
    name: 'ratePerS',
    explanation: 'Maximum number of deliveries per second across all workers, including retries.',
    format: ({ ratePerS }) => (ratePerS === null ? 'no limit' : `${ratePerS} per second`),
    parse: parseLimit,
    pattern: String.raw`\d{1,15}(\.\d+)?|\.\d+`,
    isOptional: true,
  },
  {
    name: 'inFlightMax',
    explanation: 'Maximum number of records that all workers together process at the same time.',
    format: ({ inFlightMax }) => (inFlightMax === null ? 'no limit' : formatCount(inFlightMax)),
    parse: parseLimit,
    pattern: INTEGER_PATTERN,
    isOptional: true,
  },
  {
    name: 'order',
    explanation:
      'With "key", records with the same key are delivered one at a time, in order. This setting cannot be changed later.',
    format: ({ order }) => order,
  },
  {
    name: 'tags',
    explanation: 'The queue delivers only records that have at least one of these comma-separated tags.',
    format: ({ tags }) => escapeBidiControls(tags.join(', ')) || 'all records',
    parse: splitCommaList,
    isOptional: true,
  },
  {
    name: 'deadLetter',
    explanation: 'Topic that receives a copy of each dead record.',
    format: ({ deadLetter }) => (deadLetter === undefined ? 'not visible to your API key' : (deadLetter ?? 'none')),
    parse: (text) => (text === '' ? null : text),
    isOptional: true,
  },
  {
    name: 'deadLetterExpired',
    explanation: 'If true, a record whose TTL expires is dead-lettered. If false, the queue skips the record.',
    format: ({ deadLetterExpired }) => String(deadLetterExpired),
    ...BOOLEAN,
  },
  {
    name: 'deleteDone',
    explanation:
      'If true, a record is deleted from the topic once all queues and consumer groups of the topic have processed it.',
    format: ({ deleteDone }) => String(deleteDone),
    ...BOOLEAN,
  },
]
