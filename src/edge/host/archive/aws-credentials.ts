// Finds the credentials for S3. The sources are, in order: the key file, an access key in the environment, a web
// identity token, the container's role and the instance's role. All parts of the credentials come from the first source
// that is configured, even if it fails.

import { readFileSync } from 'node:fs'
import { z } from 'zod'
import { ArchiveError } from '../../../core/foundation/ports/index.ts'
import { readSecretFile } from '../secret-file.ts'
import { type AwsEnvironment, awsDomainOf, parseXml, readAwsError } from './aws-http.ts'
import { parseKeyFile } from './aws-key-file.ts'
import { selectHostRole } from './aws-roles.ts'
import { type AwsCredentials, type RoleSession, RoleSessionCache } from './aws-session.ts'

export interface CredentialSettings {
  /** The path of the credentials file. If empty, credentials come from the environment. */
  readonly archiveKeyFile: string
  /** Whether to ask the EC2 metadata service. It is never a default, because a pod could get the role of its node. */
  readonly archiveInstanceRole?: boolean
}

type AwsFetch = (url: string, init: RequestInit) => Promise<Response>

const STS_TIMEOUT_MS = 10_000

const AssumeRoleResponseSchema = z.object({
  AssumeRoleWithWebIdentityResponse: z.object({
    AssumeRoleWithWebIdentityResult: z.object({
      Credentials: z.object({
        AccessKeyId: z.string().trim(),
        SecretAccessKey: z.string().trim(),
        SessionToken: z.string().trim(),
        Expiration: z.coerce.date(),
      }),
    }),
  }),
})

export class AwsCredentialProvider {
  /** Whether a role's sessions come from the host. Unlike STS, it can return an expired one during an outage. */
  readonly isHostRole: boolean
  readonly #keyFile: string
  readonly #region: string
  readonly #environment: AwsEnvironment
  readonly #fetch: AwsFetch
  /** The last valid content of the key file. It is used while the file is being rewritten. */
  #fromFile: AwsCredentials | null = null
  readonly #fromEnvironment: AwsCredentials | null
  /** Null unless the credentials are those of a role. */
  readonly #role: RoleSessionCache | null

  constructor(settings: CredentialSettings, region: string, environment: AwsEnvironment, fetch: AwsFetch) {
    this.#fetch = fetch
    this.#keyFile = settings.archiveKeyFile
    this.#region = region
    this.#environment = environment
    this.#fromEnvironment = pickCredentials(environment, 'S3') ?? pickCredentials(environment, 'AWS')
    const { AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile, AWS_ROLE_ARN: role } = environment
    const fetchSession =
      tokenFile && role
        ? () => this.#assumeRole(tokenFile, role)
        : selectHostRole(environment, settings.archiveInstanceRole === true)
    const hasKey = this.#keyFile !== '' || this.#fromEnvironment !== null
    this.#role = hasKey || fetchSession === null ? null : new RoleSessionCache(fetchSession)
    this.isHostRole = this.#role !== null && !(tokenFile && role)
  }

  get isRenewable(): boolean {
    return this.#role !== null
  }

  /** Returns the current credentials. Throws `ArchiveError` if there are none. */
  async get(): Promise<AwsCredentials> {
    if (this.#role !== null) return this.#role.get()
    if (this.#keyFile !== '') return this.#readKeyFile()
    if (this.#fromEnvironment !== null) return this.#fromEnvironment
    throw new ArchiveError(
      'refused',
      'no S3 credentials: set --archive-key-file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or ' +
        'AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN. To use the role of an EC2 instance, set --archive-instance-role',
    )
  }

  /** Discards the cached credentials after the storage has rejected them. */
  invalidate(rejected: AwsCredentials): void {
    this.#fromFile = null
    this.#role?.invalidate(rejected)
  }

  #readKeyFile(): AwsCredentials {
    const read = readSecretFile(this.#keyFile)
    const parsed = read.kind === 'secret' ? parseKeyFile(read.text) : read.why
    if (typeof parsed !== 'string') this.#fromFile = pickCredentials(parsed, 'AWS') ?? this.#fromFile
    if (this.#fromFile !== null) return this.#fromFile
    if (typeof parsed === 'string') throw new ArchiveError('refused', `--archive-key-file: ${parsed}`)
    throw new ArchiveError('refused', '--archive-key-file must set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY')
  }

  /** Calls `AssumeRoleWithWebIdentity`. The token file is read each time, because Kubernetes replaces it regularly. */
  async #assumeRole(tokenFile: string, role: string): Promise<RoleSession> {
    const environment = this.#environment
    const endpoint =
      environment['AWS_ENDPOINT_URL_STS'] ||
      environment['AWS_ENDPOINT_URL'] ||
      `https://sts.${this.#region}.${awsDomainOf(this.#region)}`
    const body = new URLSearchParams({
      Action: 'AssumeRoleWithWebIdentity',
      Version: '2011-06-15',
      RoleArn: role,
      RoleSessionName: environment['AWS_ROLE_SESSION_NAME'] || 'naru',
      WebIdentityToken: readTokenFile(tokenFile),
    })
    const init = { method: 'POST', body, signal: AbortSignal.timeout(STS_TIMEOUT_MS) }
    const response = await this.#fetch(endpoint, init)
    if (response.ok) {
      const answer = parseXml(AssumeRoleResponseSchema, await response.text())?.AssumeRoleWithWebIdentityResponse
      if (answer === undefined) throw new ArchiveError('unavailable', `the STS response for ${role} has no credentials`)
      const { AccessKeyId, SecretAccessKey, SessionToken, Expiration } =
        answer.AssumeRoleWithWebIdentityResult.Credentials
      const credentials = { accessKeyId: AccessKeyId, secretAccessKey: SecretAccessKey, sessionToken: SessionToken }
      return { credentials, expiresAtMs: Expiration.getTime() }
    }
    const { code, message } = await readAwsError(response)
    const isRejected = [400, 403].includes(response.status) && !/Throttling|IDPCommunicationError/.test(code)
    throw new ArchiveError(
      isRejected ? 'refused' : 'unavailable',
      `STS returned no credentials for ${role}: ${code || `status ${response.status}`} ${message.slice(0, 200)}`.trim(),
    )
  }
}

/**
 * Reads credentials from the environment variables whose names start with `prefix`. Returns null if they are
 * incomplete.
 */
function pickCredentials(variables: AwsEnvironment, prefix: 'AWS' | 'S3'): AwsCredentials | null {
  const accessKeyId = variables[`${prefix}_ACCESS_KEY_ID`]
  const secretAccessKey = variables[`${prefix}_SECRET_ACCESS_KEY`]
  const sessionToken = variables[`${prefix}_SESSION_TOKEN`]
  if (!accessKeyId || !secretAccessKey) return null
  return { accessKeyId, secretAccessKey, ...(sessionToken ? { sessionToken } : null) }
}

function readTokenFile(path: string): string {
  try {
    return readFileSync(path, 'utf8').trim()
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error)
    throw new ArchiveError('refused', `AWS_WEB_IDENTITY_TOKEN_FILE: ${why}`)
  }
}
