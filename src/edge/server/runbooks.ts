// Serves /docs/runbooks, with one page for each alert and health finding, written for the on-call operator. The texts
// come from the catalogue of health findings.

import {
  HEALTH_FINDING_CATALOGUE,
  type HealthFindingDefinition,
  METRIC_ALERT_CATALOGUE,
} from '../../core/health/index.ts'
import { manualPageResponse } from '../console/index.ts'

const ROOT = '/docs/runbooks'
const PLACEHOLDER_NOTE =
  'Words in capitals are placeholders. `naru cluster health` prints this advice with the actual values.'
const kinds: Readonly<Record<string, HealthFindingDefinition>> = {
  ...HEALTH_FINDING_CATALOGUE,
  ...METRIC_ALERT_CATALOGUE,
}

export const runbookPaths: readonly string[] = [ROOT, ...Object.keys(kinds).map((code) => `${ROOT}/${code}`)]

/** Renders the runbook page at `path`, which must be one of `runbookPaths`. */
export function runbookResponse(path: string): Response {
  const code = path.slice(ROOT.length + 1)
  return code === '' ? listPage() : runbookPage(code, kinds[code])
}

function listPage(): Response {
  const rows = Object.entries(kinds).map(([code, { severity, means }]) => {
    return `<h2><a href="runbooks/${code}">${code}</a> (${severity})</h2><p>${renderInlineCode(means)}</p>`
  })
  return page(
    ROOT,
    'Runbooks',
    `<p>Each runbook explains one health finding or alert and how to resolve it. To list the current findings, run ` +
      `<code>naru cluster health</code> or request <code>GET /v1/health</code>.</p>${rows.join('')}`,
  )
}

function runbookPage(code: string, { severity, means, doNext, prevent }: HealthFindingDefinition): Response {
  const parts = [
    ['Meaning and impact', means],
    ['How to fix it', /[A-Z]{5}/.test(doNext) ? `${doNext} ${PLACEHOLDER_NOTE}` : doNext],
    ['How to prevent it', prevent],
  ]
  const text = parts.map(([title, paragraph]) => `<h2>${title}</h2><p>${renderInlineCode(paragraph)}</p>`).join('')
  return page(`${ROOT}/${code}`, code, `<p>${severity} · <a href="../runbooks">All runbooks</a></p>${text}`)
}

function page(path: string, title: string, html: string): Response {
  return manualPageResponse(path, title, `<h1>${title}</h1>${html}`)
}

/** Escapes a catalogue text and renders the parts in backticks as code. */
function renderInlineCode(text: string): string {
  return Bun.escapeHTML(text).replaceAll(/`([^`]+)`/g, '<code>$1</code>')
}
