// The reference pages for error codes, metrics and log events.

import { LOG_EVENT_CATALOGUE } from '../../../src/core/foundation/ports/index.ts'
import { METRIC_CATALOGUE } from '../../../src/edge/metrics/catalogue.ts'
import { problemCodes } from '../../../src/edge/wire/problems/problem-code.ts'
import { joinMarkdownBlocks, inlineCode, toMarkdownSentence, markdownTable } from './markdown.ts'

export function renderErrorsPage(): string {
  const entries = Object.entries(problemCodes).toSorted(([, a], [, b]) => a.status - b.status)
  return joinMarkdownBlocks(
    '# Error codes',
    'Every error is an RFC 9457 problem document. Programs should use its `code`, ' +
      '[`outcome` and `retryable`](../guides/producing.md#errors-and-retries) fields, because `title` and `detail` can change.',
    ...entries.map(([name, { status, title, retryable, explanation, remedy }]) =>
      joinMarkdownBlocks(
        `## ${name}`,
        `**${status} ${title}**${retryable ? ' (retryable)' : ''}`,
        `${explanation} ${remedy}`,
      ),
    ),
  )
}

export function renderMetricsPage(): string {
  const rows = Object.entries(METRIC_CATALOGUE).map(([name, { type, labels, help }]) => [
    inlineCode(name),
    type,
    labels.map(inlineCode).join(', '),
    toMarkdownSentence(help),
  ])
  return joinMarkdownBlocks(
    '# Metrics',
    'Each broker serves its own metrics at `/metrics`, in the Prometheus text format. `--metrics-top` limits how many topics, ' +
      'groups and queues have their own series.',
    markdownTable(['Metric', 'Type', 'Labels', 'Meaning'], rows),
  )
}

export function renderLogEventsPage(): string {
  return joinMarkdownBlocks(
    '# Log events',
    'A broker logs to standard error. With `--log-format json`, each line is a JSON object with `time`, `level`, `event` and ' +
      'the fields listed here. `GET /v1/events` returns the last 1,000 events.',
    ...Object.entries(LOG_EVENT_CATALOGUE).map(([name, { level, means, fields }]) => {
      const named = fields === '' ? '' : ` · ${fields.split(' ').map(inlineCode).join(' ')}`
      return joinMarkdownBlocks(`## ${name}`, `**${level}**${named}`, toMarkdownSentence(means))
    }),
  )
}
