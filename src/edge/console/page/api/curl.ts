// Builds the curl commands that are equivalent to the console's requests. All user input is quoted, so that a shell
// never executes it.

import { absolute } from './address.ts'
import { JSON_TYPE, type Sent } from './ask.ts'

/**
 * Builds the curl command for a request. Non-JSON bodies use `--data-raw`, which does not treat a leading `@` as a file
 * name.
 */
export function curlOf(to: string, { method = 'GET', contentType, body, headers = {} }: Sent = {}): string {
  const data =
    body === undefined
      ? ''
      : contentType === JSON_TYPE
        ? ` --json ${quoted(body)}`
        : ` -H ${quoted(`content-type: ${contentType}`)} --data-raw ${quoted(body)}`
  const isImplied = method === (body === undefined ? 'GET' : 'POST')
  const more = Object.entries(headers).map(([name, value]) => ` -H ${quoted(`${name}: ${value}`)}`)
  return `curl${isImplied ? '' : ` -X ${method}`}${more.join('')}${data} ${quoted(absolute(to))}`
}

/** Builds a curl command that streams NDJSON. `-N` makes curl print each line as it arrives. */
export function curlFollowing(to: string): string {
  return `curl -N -H 'accept: application/x-ndjson' ${quoted(absolute(to))}`
}

/** Quotes text for a POSIX shell. Inside single quotes, only the quote itself needs escaping. */
function quoted(text: string): string {
  return /^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`
}
