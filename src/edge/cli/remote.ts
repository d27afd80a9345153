// The broker that a command talks to, over its public HTTP API: what a command can do, a line of curl can do too. A refusal is thrown with
// the broker's own words, and a broker that does not answer with what the user can do about it.
//
// Of several brokers, a command uses the first that is ready, and chooses again if it stops responding. If none is ready, each
// request goes to one that responds. A request is never sent twice, because a request without a response may have been applied.

import { readSecretFile } from '../host/index.ts'
import { certificateFault } from './certificate-fault.ts'
import { CommandFailed, EXIT, Misused } from './output.ts'
import { profileInUse } from './profile.ts'

const KEY_FILE_VARIABLE = 'NARU_KEY_FILE'
const SERVER_VARIABLE = process.env['NARU_SERVER'] || null
const profile = SERVER_VARIABLE === null ? profileInUse() : null
/** Where a broker is that was given no other port. */
export const SERVER_USUAL = 'http://localhost:7070'
/** `NARU_SERVER`, or the profile in use, save saying it with each command. */
export const SERVER_DEFAULT =
  SERVER_VARIABLE ?? (profile instanceof CommandFailed ? null : profile?.server) ?? SERVER_USUAL

/** How long it is waited for one of several brokers to be ready. */
const CHOICE_MS = 5_000

/** Whether it is worth trying again is told by the status, as by `Retry-After`. */
function exitCodeOf(status: number): number {
  if (status === 401 || status === 403) return EXIT.notAllowed
  return [429, 503, 504].includes(status) ? EXIT.tryAgain : EXIT.failed
}

/** The broker refused the request. The message is its own. */
export class Refused extends CommandFailed {
  constructor(
    /** The code of the problem. Empty when the response was no problem document. */
    readonly code: string,
    /** Whether the same request may succeed later. */
    readonly isRetryable: boolean,
    message: string,
    status: number,
    /** By which the broker's log knows the request. */
    readonly requestId: string | null = null,
  ) {
    super(message, exitCodeOf(status))
  }
}

export interface RemoteOptions {
  /** As the user gave it: one URL, or several with commas between them. The scheme may be missing. */
  server: string
  /** A file with the key that the broker asks for; otherwise the variable NARU_KEY_FILE names one, or the profile, or there is none. */
  keyFile?: string
  /** In ms: how long each answer is waited for. Absent: as long as it takes. */
  timeout?: number
  /** Nothing else is spoken. Bun's client has it over TLS only. */
  http2?: boolean
}

/** The option of every command that talks to a broker. */
export const KEY_FILE = ['--key-file <file>', `file that contains the API key (or set ${KEY_FILE_VARIABLE})`] as const

export class Remote {
  /** URLs without a slash at their end. */
  readonly bases: readonly string[]
  /** Undefined where none is given. */
  readonly key: string | undefined
  readonly #keyFile: string
  readonly #timeoutMs: number | undefined
  readonly #protocol: { protocol: 'http2' } | null
  #chosen: Choice | null = null

  constructor(options: RemoteOptions) {
    const { server, keyFile = process.env[KEY_FILE_VARIABLE] ?? keyFileFor(server), timeout, http2 = false } = options
    this.#protocol = http2 ? { protocol: 'http2' } : null
    this.#timeoutMs = timeout
    // It is not known which cluster is meant.
    if (profile instanceof CommandFailed && server === SERVER_DEFAULT) throw profile
    this.#keyFile = keyFile ?? ''
    this.key = this.#keyFile === '' ? undefined : keyIn(this.#keyFile)
    this.bases = server.split(',').map(baseOf)
    for (const base of this.bases) passByProxy(base)
    if (http2 && !this.bases.every(isSealed)) throw new Misused('--http2 requires an https:// broker URL')
  }

  /** The broker that is asked. */
  get base(): string {
    return this.#chosen?.base ?? this.bases[0]
  }

  /** Another broker of the cluster, at an address that this one has named. A key that came here over TLS does not go there without. */
  beside(server: string, timeoutMs: number): Remote {
    if (this.key !== undefined && isSealed(this.base) && !isSealed(server)) {
      throw new CommandFailed(`refusing to send the API key to ${server}, which does not use TLS`)
    }
    return new Remote({ server, keyFile: this.#keyFile, timeout: this.#timeoutMs ?? timeoutMs })
  }

  /** Returns the JSON of the response. Throws `Refused` when the request was refused. */
  async call<Answer>(
    method: string,
    path: string,
    body?: unknown,
    parse: (text: string) => unknown = JSON.parse,
  ): Promise<Answer> {
    const response = await this.send(path, {
      method,
      ...(body === undefined ? null : { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } }),
    })
    const text = await response.text().catch(() => {
      throw new CommandFailed(`the response from ${this.base} was interrupted`, EXIT.tryAgain)
    })
    try {
      return (text === '' ? null : parse(text)) as Answer
    } catch {
      throw new CommandFailed(`the server at ${this.base} is not a Naru broker: its response is not JSON`)
    }
  }

  /** Returns the response, its body not read yet. Throws `Refused` when its status is no success. */
  async send(path: string, init: RequestInit): Promise<Response> {
    let response: Response
    const signal = this.#timeoutMs === undefined ? null : AbortSignal.timeout(this.#timeoutMs)
    const either = signal && init.signal ? AbortSignal.any([signal, init.signal]) : (init.signal ?? signal)
    if (this.bases.length > 1 && this.#chosen?.isReady !== true) this.#chosen = await chooseBroker(this.bases, either)
    const { base } = this
    const asked = this.#chosen?.base ?? this.bases.join(' or ')
    try {
      response = await fetch(base + path, this.#signed({ ...this.#protocol, ...init, signal: either }))
    } catch (error) {
      this.#chosen = null
      if (signal?.aborted === true) {
        const fate = init.method === 'GET' ? '' : '; the broker may still have applied the request'
        throw new CommandFailed(`request to ${asked} timed out after ${this.#timeoutMs} ms${fate}`, EXIT.tryAgain)
      }
      if (error instanceof Error && error.name === 'AbortError') throw error
      if (error instanceof Error && 'code' in error && error.code === 'HTTP2Unsupported') {
        throw new CommandFailed(`the server at ${base} does not support HTTP/2`)
      }
      const fault = await certificateFault(base, error)
      if (fault !== null) throw new CommandFailed(fault)
      const hint =
        'check that it is running (naru serve) and that --server is correct (https:// if the broker uses TLS)'
      throw new CommandFailed(`cannot connect to a broker at ${asked}: ${hint}`, EXIT.tryAgain)
    }
    if (!response.ok) throw await refusalOf(response)
    return response
  }

  #signed(init: RequestInit): RequestInit {
    if (this.key === undefined) return init
    const headers = new Headers(init.headers)
    headers.set('authorization', `Bearer ${this.key}`)
    return { ...init, headers }
  }
}

function isSealed(base: string): boolean {
  return /^https:/i.test(base)
}

function baseOf(server: string): string {
  const base = (server.includes('://') ? server.trim() : `http://${server.trim()}`).replace(/\/+$/, '')
  if (/^https?:\/\//i.test(base) && URL.canParse(base)) return base
  throw new CommandFailed(`invalid --server URL "${server}": expected a URL such as http://localhost:7070`, EXIT.usage)
}

/** The problem codes of a failed readiness probe, best first. A broker that has not joined a cluster returns `loading`. */
const FALLBACK_ORDER = ['no-leader', 'shutting-down', 'loading']

interface Choice {
  readonly base: string
  readonly isReady: boolean
}

/**
 * Probes all brokers concurrently and returns the first that is ready. If none is, returns the best one that responded, or
 * null if none responded.
 */
function chooseBroker(bases: readonly string[], given: AbortSignal | null): Promise<Choice | null> {
  const signal = AbortSignal.any([AbortSignal.timeout(CHOICE_MS), ...(given === null ? [] : [given])])
  const codes = new Map<string, string>()
  const ifReady = async (base: string): Promise<Choice> => {
    const response = await fetch(`${base}/readyz`, { signal })
    if (response.ok) return { base, isReady: true }
    const refusal = await refusalOf(response)
    codes.set(base, refusal.code)
    throw refusal
  }
  return Promise.any(bases.map(ifReady)).catch(() => {
    const ranked = FALLBACK_ORDER.flatMap((code) => bases.filter((base) => codes.get(base) === code))
    const base = ranked.at(0) ?? bases.find((other) => codes.has(other))
    return base === undefined ? null : { base, isReady: false }
  })
}

/** That of the profile, for its own broker only. */
function keyFileFor(server: string): string | undefined {
  if (profile instanceof CommandFailed || server !== profile?.server) return undefined
  return profile.keyFile ?? undefined
}

function keyIn(path: string): string {
  const read = readSecretFile(path)
  if (read.kind === 'unusable') throw new CommandFailed(`cannot use the key file: ${read.why}`)
  // Anything else can be in no header, and the request would seem to have found no broker.
  if (!/^[!-~]+$/.test(read.text)) throw new CommandFailed(`cannot use the key file: ${path} must contain only the key`)
  return read.text
}

const LOOPBACK = /^(localhost|.*\.localhost|127(\.[0-9]+){3}|\[::1\])$/

/** Adds a loopback address to NO_PROXY, because a proxy cannot reach it for us. Bun reads the variable for every request. */
export function passByProxy(base: string): void {
  const { hostname } = new URL(base)
  if (!LOOPBACK.test(hostname)) return
  const before = process.env['NO_PROXY'] ?? process.env['no_proxy'] ?? ''
  const after = [before, hostname].filter((part) => part !== '').join(',')
  process.env['NO_PROXY'] = after
  process.env['no_proxy'] = after
}

/** From a problem document (RFC 9457), or from whatever else answered there, such as a proxy. */
async function refusalOf(response: Response): Promise<Refused> {
  const text = await response.text()
  try {
    const problem = JSON.parse(text) as Told
    const said = problem.detail ?? problem.title ?? `status ${response.status}`
    // The first of them is often what was said already.
    const others = (problem.errors ?? []).filter(
      ({ pointer, message }) => !said.includes(pointer) || !said.includes(message),
    )
    return new Refused(
      problem.code ?? '',
      problem.retryable === true,
      [said, ...others.map(({ pointer, message }) => `${pointer}: ${message}`)].join('; '),
      response.status,
      response.headers.get('naru-request-id'),
    )
  } catch {
    return new Refused(
      '',
      false,
      `the server returned status ${response.status}: ${text.slice(0, 200).replaceAll(/\s+/g, ' ')}`,
      response.status,
    )
  }
}

/** The members of a problem document that are shown. */
interface Told {
  code?: string
  retryable?: boolean
  title?: string
  detail?: string
  errors?: ProblemError[]
}

interface ProblemError {
  pointer: string
  message: string
}
