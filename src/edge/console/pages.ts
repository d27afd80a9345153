// The pages that the broker serves: the console at `/`, the reference of the API at `/docs`, which is Swagger UI over the broker's own
// /openapi.json, and the manual beside it. All of it comes out of the executable. Its policy lets a page load from, and speak to, only the
// broker it came from; the console may not even make markup out of text, so that no record can become code. `edge/http` has a route for
// each of `pagePaths`.

import swaggerScript from 'swagger-ui-dist/swagger-ui-bundle.js' with { type: 'file' }
import swaggerStyle from 'swagger-ui-dist/swagger-ui.css' with { type: 'file' }
import { bundled, text } from './embedded.ts' with { type: 'macro' }
import { MANUAL_PATH, manualLayout, manualPages, MOVED_PAGES, relativeLink } from './manual.ts'
import { searchIndex } from './manual-source.ts' with { type: 'macro' }

interface Page {
  /** A text, or a file that is embedded and sent without being copied. */
  readonly body: () => string | Blob
  readonly headers: Readonly<Record<string, string>>
}

const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  'img-src data:',
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
]
/** Trusted types without any policy: the browser refuses to make markup from text. Swagger UI could not work under it. */
const CONSOLE_POLICY = [...POLICY, "require-trusted-types-for 'script'", "trusted-types 'none'"]

const HTML = 'text/html; charset=utf-8'
const SCRIPT = 'text/javascript; charset=utf-8'
const STYLE = 'text/css; charset=utf-8'

const PAGES: ReadonlyMap<string, Page> = new Map([
  ['/', written(HTML, text('console.html'), CONSOLE_POLICY)],
  ['/console/console.js', written(SCRIPT, bundled('console.tsx'))],
  ['/console/console.css', written(STYLE, bundled('console.css'))],
  ['/docs', written(HTML, text('docs.html'), POLICY)],
  ['/docs/docs.js', written(SCRIPT, bundled('docs.ts'))],
  ['/docs/docs.css', written(STYLE, bundled('docs.css'))],
  ['/docs/swagger-ui.js', stored(SCRIPT, swaggerScript)],
  ['/docs/swagger-ui.css', stored(STYLE, swaggerStyle)],
  ['/docs/manual.css', written(STYLE, bundled('manual.css'))],
  ['/docs/manual.js', written(SCRIPT, bundled('manual.ts'))],
  [`${MANUAL_PATH}/search.json`, written('application/json', searchIndex())],
  ...manualPages().map(({ path, title, html }) => [path, rendered(() => manualLayout(path, title, html))] as const),
])

export const pagePaths: readonly string[] = [...PAGES.keys(), ...MOVED_PAGES.keys()]

/** `path` is one of `pagePaths`. Answers 304 where the browser has the page already. */
export function pageAnswer(path: string, ifNoneMatch: string | undefined): Response {
  const movedTo = MOVED_PAGES.get(path)
  if (movedTo !== undefined)
    return new Response(null, { status: 301, headers: { location: relativeLink(path, movedTo) } })
  const { body, headers } = PAGES.get(path)!
  if (ifNoneMatch === headers['etag']) return new Response(null, { status: 304, headers })
  return new Response(body(), { headers })
}

/** Serves generated HTML, such as a runbook, in the layout of the manual. `title` and `html` must be escaped. */
export function manualPageResponse(path: string, title: string, html: string): Response {
  const { body, headers } = written(HTML, manualLayout(path, title, html), POLICY)
  return new Response(body(), { headers })
}

/** An HTML page that is rendered on its first request, so that it does not delay the broker's start. */
function rendered(render: () => string): Page {
  let page: Page | undefined
  const load = (): Page => (page ??= written(HTML, render(), POLICY))
  return {
    body: () => load().body(),
    get headers() {
      return load().headers
    },
  }
}

/** A page that stands in the code as text. */
function written(type: string, content: string, policy?: readonly string[]): Page {
  return { body: () => content, headers: headersOf(type, Bun.hash(content).toString(36), policy) }
}

/**
 * A file of a package, embedded. In the executable its path carries a hash of its content, so that path and size make a good tag; run from
 * the sources the size has to do.
 */
function stored(type: string, path: string): Page {
  const file = Bun.file(path)
  return { body: () => file, headers: headersOf(type, Bun.hash(`${path} ${file.size}`).toString(36)) }
}

function headersOf(type: string, tag: string, policy?: readonly string[]): Record<string, string> {
  return {
    'content-type': type,
    'x-content-type-options': 'nosniff',
    'cross-origin-resource-policy': 'same-origin',
    // Browsers keep it and ask each time whether it is still the same: the next version of the broker may have another.
    'cache-control': 'no-cache',
    etag: `"${tag}"`,
    ...(policy === undefined
      ? null
      : {
          'content-security-policy': policy.join('; '),
          'cross-origin-opener-policy': 'same-origin',
          'referrer-policy': 'no-referrer',
        }),
  }
}
