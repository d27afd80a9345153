// Resolves the settings of the trace exporter from `--otlp-endpoint` and the standard OpenTelemetry environment
// variables. A variable for traces, such as `OTEL_EXPORTER_OTLP_TRACES_HEADERS`, overrides the general one.

import { readFileSync } from 'node:fs'

const TRACES_PATH = '/v1/traces'
const DEFAULT_TIMEOUT_MS = 10_000

export interface OtlpSettings {
  /** The endpoint as the operator set it. It may contain a password. */
  readonly endpoint: string
  /** The URL to which spans are posted. */
  readonly url: string
  readonly headers: Headers
  /** Time limit for the export of one batch, including retries. */
  readonly timeoutMs: number
  readonly isGzip: boolean
  readonly tls: Bun.TLSOptions
  /** Resource attributes that override or extend the broker's own. */
  readonly resource: Readonly<Record<string, string>>
}

type Environment = Readonly<Record<string, string | undefined>>

/**
 * Returns the exporter's settings, or null if tracing is off. `flagEndpoint` takes precedence over the endpoint
 * variables. Throws if a variable is unusable, with a message that does not contain its value.
 */
export function resolveOtlpSettings(flagEndpoint: string, environment: Environment): OtlpSettings | null {
  // The OpenTelemetry specification treats an empty variable as unset.
  const read = (name: string): string => environment[`OTEL_${name}`]?.trim() ?? ''
  const option = (name: string): string => read(`EXPORTER_OTLP_TRACES_${name}`) || read(`EXPORTER_OTLP_${name}`)
  const endpoint = flagEndpoint || option('ENDPOINT')
  if (endpoint === '') return null
  if (flagEndpoint === '') {
    if (read('SDK_DISABLED').toLowerCase() === 'true' || read('TRACES_EXPORTER').toLowerCase() === 'none') return null
    if (option('PROTOCOL').toLowerCase() === 'grpc')
      throw new Error("OTLP over gRPC is not supported. Set --otlp-endpoint to the collector's HTTP port.")
  }
  const url = URL.parse(endpoint)
  if (url === null || !/^https?:$/.test(url.protocol))
    throw new Error('the OTLP endpoint is not an http:// or https:// URL')
  const isCompleteUrl = flagEndpoint === '' && read('EXPORTER_OTLP_TRACES_ENDPOINT') !== ''
  const basePath = url.pathname.replace(/\/+$/, '')
  if (!isCompleteUrl) url.pathname = basePath.endsWith(TRACES_PATH) ? basePath : basePath + TRACES_PATH
  const pemOption = (field: string, name: string): Bun.TLSOptions =>
    option(name) === '' ? {} : { [field]: readFileSync(option(name), 'utf8') }
  const serviceName = read('SERVICE_NAME')
  return {
    endpoint,
    url: url.href,
    headers: parseHeaders(option('HEADERS')),
    timeoutMs: /^[1-9]\d{0,8}$/.test(option('TIMEOUT')) ? Number(option('TIMEOUT')) : DEFAULT_TIMEOUT_MS,
    isGzip: option('COMPRESSION').toLowerCase() === 'gzip',
    tls: {
      ...pemOption('ca', 'CERTIFICATE'),
      ...pemOption('cert', 'CLIENT_CERTIFICATE'),
      ...pemOption('key', 'CLIENT_KEY'),
    },
    resource: {
      ...Object.fromEntries(parsePairs(read('RESOURCE_ATTRIBUTES'), 'OTEL_RESOURCE_ATTRIBUTES')),
      ...(serviceName !== '' && { 'service.name': serviceName }),
    },
  }
}

function parseHeaders(text: string): Headers {
  const pairs = parsePairs(text, 'OTEL_EXPORTER_OTLP_HEADERS')
  try {
    return new Headers(pairs)
  } catch {
    throw new Error('OTEL_EXPORTER_OTLP_HEADERS contains an invalid header name or value')
  }
}

/** Parses a list of the form `key=value,key=value`, whose values are percent-encoded. */
function parsePairs(text: string, variable: string): [string, string][] {
  const entries = text.split(',').filter((entry) => entry.trim() !== '')
  return entries.map((entry) => {
    const at = entry.indexOf('=')
    const value = at > 0 ? decodeOrNull(entry.slice(at + 1).trim()) : null
    if (value === null)
      throw new Error(`${variable} must have the form key=value,key=value with percent-encoded values`)
    return [entry.slice(0, at).trim(), value]
  })
}

function decodeOrNull(text: string): string | null {
  try {
    return decodeURIComponent(text)
  } catch {
    return null
  }
}
