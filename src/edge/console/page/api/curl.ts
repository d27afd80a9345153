// Builds the curl commands that are equivalent to the console's requests. All user input is quoted, so that a shell
// never executes it.

import { stringifyRequest } from '../../../../core/foundation/base/index.ts'
import { isAuthenticationRequired } from './access.ts'
import { toAbsoluteUrl } from './urls.ts'
import { JSON_TYPE, type ApiRequestOptions } from './request.ts'

/**
 * Builds the curl command for a request. Non-JSON bodies use `--data-raw`, which does not treat a leading `@` as a file
 * name.
 */
export function buildCurlCommand(
  to: string,
  { method = 'GET', contentType, body, headers = {} }: ApiRequestOptions = {},
): string {
  const data =
    body === undefined
      ? ''
      : contentType === JSON_TYPE
        ? ` --json ${shellQuote(body)}`
        : ` -H ${shellQuote(`content-type: ${contentType}`)} --data-raw ${shellQuote(body)}`
  const isImplied = method === (body === undefined ? 'GET' : 'POST')
  const more = Object.entries(headers).map(([name, value]) => ` -H ${shellQuote(`${name}: ${value}`)}`)
  return `curl${authorizationOption()}${isImplied ? '' : ` -X ${method}`}${more.join('')}${data} ${shellQuote(toAbsoluteUrl(to))}`
}

/** Builds the curl command that is equivalent to `sendJson` with the same arguments. */
export function buildJsonCurlCommand(
  method: NonNullable<ApiRequestOptions['method']>,
  to: string,
  body: unknown,
): string {
  return buildCurlCommand(to, { method, contentType: JSON_TYPE, body: stringifyRequest(body) })
}

/** Builds a curl command that streams NDJSON. `-N` makes curl print each line as it arrives. */
export function buildStreamingCurlCommand(to: string): string {
  return `curl${authorizationOption()} -N -H 'accept: application/x-ndjson' ${shellQuote(toAbsoluteUrl(to))}`
}

/** The environment variable from which generated commands and snippets read the API key. */
export const API_KEY_VARIABLE = 'NARU_API_KEY'

/** Returns the curl option that sends the API key, if the cluster requires one. It never contains the key itself. */
function authorizationOption(): string {
  return isAuthenticationRequired() ? ` -H "authorization: Bearer $${API_KEY_VARIABLE}"` : ''
}

/** Quotes text for a POSIX shell. Inside single quotes, only the quote itself needs escaping. */
function shellQuote(text: string): string {
  return /^[\w./:-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`
}
