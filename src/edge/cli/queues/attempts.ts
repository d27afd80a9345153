// `naru queue attempts`, `test`, `resend` and `postpone`: show why records failed, send a request to a push endpoint on
// demand, and postpone received records.

import { type Command, Option } from 'commander'
import type { Attempt, AttemptPage, Settled } from '../../../../openapi/client/types.gen.ts'
import { escapeControlChars, escapeControlCharsPerLine } from '../../../core/foundation/base/index.ts'
import { ApiClient } from '../api-client.ts'
import { parseDurationOption } from '../duration.ts'
import { parseNonNegativeIntegerOption } from '../non-negative-integer.ts'
import { CommandError, formatRecordCount, print, printJson, printTable } from '../output.ts'
import { parseRecordLocation, type RecordLocation } from './record-location.ts'

interface CommandOptions {
  server: string
  json?: boolean
}

interface AttemptsOptions extends CommandOptions {
  record?: RecordLocation
  outcome?: string
  limit: number
  details?: true
}

const PAGE_MAX = 500

export function addAttemptCommands(
  sub: (nameAndArguments: string, description: string) => Command,
  queuePath: (topic: string, queue: string) => string,
): void {
  sub('attempts <topic> <queue>', 'list the latest failed attempts and push requests of a queue')
    .option('--record <partition:offset>', 'show the attempts of one record, with their details', parseRecordLocation)
    .addOption(
      new Option('--outcome <outcome>', 'list only failures or only successes').choices(['failed', 'delivered']),
    )
    .option('--limit <number>', 'maximum number of attempts', parseNonNegativeIntegerOption, 20)
    .option('--details', 'also show stack traces and response bodies')
    .action(async (topic: string, queue: string, options: AttemptsOptions) => {
      const attempts = await fetchAttempts(`${queuePath(topic, queue)}/attempts`, options)
      if (options.json === true) return printJson({ attempts })
      const hasDetails = attempts.length > 0 && (options.details ?? options.record !== undefined)
      if (hasDetails) return print(attempts.map(formatAttempt).join('\n'))
      return printTable(
        ['TIME', 'RECORD', 'ATTEMPT', 'OUTCOME', 'MS', 'RECEIVER', 'REASON'],
        attempts.map((one) => [
          one.at,
          formatRecord(one),
          one.attempt,
          formatOutcome(one),
          one.durationMs,
          one.receiver,
          reasonOf(one),
        ]),
      )
    })

  sub('test <topic> <queue>', 'send a test event to the URL of a push queue, and print the response').action(
    (topic: string, queue: string, options: CommandOptions) => push(`${queuePath(topic, queue)}/push/test`, options),
  )

  sub('resend <topic> <queue>', 'send a record to the URL of a push queue again, and print the response')
    .requiredOption('--record <partition:offset>', 'the record to send', parseRecordLocation)
    .action((topic: string, queue: string, options: CommandOptions & { record: RecordLocation }) =>
      push(`${queuePath(topic, queue)}/push/resend`, options, options.record),
    )

  sub('postpone <topic> <queue> <receipts...>', 'deliver received records again later, without counting an attempt')
    .requiredOption('--delay <duration>', 'how long the records wait, such as 10m', parseDurationOption)
    .action(async (topic: string, queue: string, receipts: string[], options: CommandOptions & { delay: number }) => {
      const path = `${queuePath(topic, queue)}/postpone`
      const done = await new ApiClient(options).call<Settled>('POST', path, { receipts, delayMs: options.delay })
      return options.json === true ? printJson(done) : print(`postponed ${formatRecordCount(done.count)}\n`)
    })
}

async function fetchAttempts(path: string, options: AttemptsOptions): Promise<Attempt[]> {
  const { record, outcome, limit } = options
  const client = new ApiClient(options)
  const query = new URLSearchParams(outcome === undefined ? {} : { outcome })
  for (const [name, value] of Object.entries(record ?? {})) query.set(name, String(value))
  const attempts: Attempt[] = []
  for (;;) {
    query.set('limit', String(Math.min(limit - attempts.length, PAGE_MAX)))
    const page = await client.call<AttemptPage>('GET', `${path}?${query}`)
    attempts.push(...page.attempts)
    if (page.after === null || attempts.length >= limit) return attempts
    query.set('after', page.after)
  }
}

async function push(path: string, options: CommandOptions, record?: RecordLocation): Promise<void> {
  const attempt = await new ApiClient(options).call<Attempt>('POST', path, record)
  await (options.json === true ? printJson(attempt) : print(formatAttempt(attempt)))
  if (attempt.outcome !== 'delivered') throw new CommandError('the endpoint did not accept the request')
}

function formatRecord({ partition, offset }: Attempt): string {
  return partition === null ? 'test' : `${partition}:${offset}`
}

function formatOutcome({ outcome, dead, counted, push }: Attempt): string {
  if (push?.trigger === 'resend') return `${outcome} (resend)`
  if (dead) return `${outcome} (dead)`
  return counted || push?.trigger === 'test' ? outcome : `${outcome} (not counted)`
}

function reasonOf({ reason, push }: Attempt): string | null {
  return reason ?? (push?.status ? `HTTP ${push.status}` : null)
}

export function formatAttempt(one: Attempt): string {
  const { at, attempt, durationMs, receiver, detail, push } = one
  const facts = [
    at,
    formatRecord(one),
    attempt && `attempt ${attempt}`,
    formatOutcome(one),
    durationMs !== null && `${durationMs} ms`,
    receiver,
  ]
  const text = [reasonOf(one), detail, push?.response].filter(Boolean).join('\n').trimEnd()
  const body = text === '' ? '' : `${escapeControlCharsPerLine(text.replaceAll('\r\n', '\n')).replace(/^/gm, '  ')}\n`
  return `${escapeControlChars(facts.filter(Boolean).join('  '))}\n${body}`
}
