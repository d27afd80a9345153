// /docs/reference/events: every line that a broker may write to its log, from the table by which they are written.

import { EVENTS } from '../../../core/ports/index.ts'
import { marked, plainPage } from './plain-page.ts'

export const EVENT_REFERENCE = '/docs/reference/events'

export function eventReference(): Response {
  const rows = Object.entries(EVENTS).map(([event, { level, means, fields }]) => {
    const named = fields === '' ? '' : `<p>${marked(`\`${fields.replaceAll(' ', '` `')}\``)}</p>`
    return `<h2 id="${event}">${event} (${level})</h2><p>${marked(means)}</p>${named}`
  })
  const about =
    'The broker logs these events to standard error. With --log-format json, each line is one JSON object with ' +
    'time, level, event and the fields listed below. GET /v1/events returns the last 1,000 events.'
  return plainPage('Events', `<p>${about}</p>${rows.join('')}`)
}
