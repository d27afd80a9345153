// The reference pages for error codes, metrics and log events.

import { EVENTS } from '../../src/core/ports/index.ts'
import { CATALOGUE } from '../../src/edge/metrics/catalogue.ts'
import { problemCodes } from '../../src/edge/wire/problems/problem-code.ts'
import { blocks, code, sentence, table } from './markdown.ts'

export function errorsPage(): string {
  const entries = Object.entries(problemCodes).toSorted(([, a], [, b]) => a.status - b.status)
  return blocks(
    '# Error codes',
    'Every error is an RFC 9457 problem document. Programs should use its `code`, ' +
      '[`outcome` and `retryable`](../guides/producing.md#errors-and-retries) fields, because `title` and `detail` can change.',
    ...entries.map(([name, { status, title, retryable, explanation, remedy }]) =>
      blocks(`## ${name}`, `**${status} ${title}**${retryable ? ' (retryable)' : ''}`, `${explanation} ${remedy}`),
    ),
  )
}

export function metricsPage(): string {
  const rows = Object.entries(CATALOGUE).map(([name, { type, labels, help }]) => [
    code(name),
    type,
    labels.map(code).join(', '),
    sentence(help),
  ])
  return blocks(
    '# Metrics',
    'Each broker serves its own metrics at `/metrics`, in the Prometheus text format. `--metrics-top` limits how many topics, ' +
      'groups and queues have their own series.',
    table(['Metric', 'Type', 'Labels', 'Meaning'], rows),
  )
}

export function eventsPage(): string {
  return blocks(
    '# Log events',
    'A broker logs to standard error. With `--log-format json`, each line is a JSON object with `time`, `level`, `event` and ' +
      'the fields listed here. `GET /v1/events` returns the last 1,000 events.',
    ...Object.entries(EVENTS).map(([name, { level, means, fields }]) => {
      const named = fields === '' ? '' : ` · ${fields.split(' ').map(code).join(' ')}`
      return blocks(`## ${name}`, `**${level}**${named}`, sentence(means))
    }),
  )
}
