// The errors of the SQS API, and their relation to the broker's problem codes.

import { Problem, type ProblemCode } from '../../wire/index.ts'

interface ErrorDefinition {
  /** The code in the Query protocol, which SDKs also read from `x-amzn-query-error`. Defaults to the error's type. */
  readonly legacyCode?: string
  /** Defaults to 400. */
  readonly status?: number
  /** The code under which metrics and logs report the error. Defaults to `invalid`. */
  readonly problem?: ProblemCode
}

const LEGACY = 'AWS.SimpleQueueService.'

const SQS_ERRORS = {
  AccessDenied: { status: 403, problem: 'not-allowed' },
  BatchEntryIdsNotDistinct: { legacyCode: `${LEGACY}BatchEntryIdsNotDistinct` },
  BatchRequestTooLong: { legacyCode: `${LEGACY}BatchRequestTooLong`, problem: 'body-too-large' },
  EmptyBatchRequest: { legacyCode: `${LEGACY}EmptyBatchRequest` },
  IncompleteSignature: { status: 403, problem: 'token-invalid' },
  InternalFailure: { status: 500, problem: 'internal' },
  InvalidAction: { problem: 'malformed' },
  InvalidAttributeName: {},
  InvalidAttributeValue: {},
  InvalidBatchEntryId: { legacyCode: `${LEGACY}InvalidBatchEntryId` },
  InvalidClientTokenId: { status: 403, problem: 'token-invalid' },
  InvalidMessageContents: {},
  InvalidParameterValue: {},
  MalformedInput: { problem: 'malformed' },
  MissingAuthenticationToken: { status: 403, problem: 'token-missing' },
  MissingParameter: {},
  OverLimit: { status: 403, problem: 'limit-reached' },
  QueueDoesNotExist: { legacyCode: `${LEGACY}NonExistentQueue`, problem: 'unknown-queue' },
  QueueNameExists: { legacyCode: 'QueueAlreadyExists', problem: 'topic-exists' },
  ReceiptHandleIsInvalid: { status: 404 },
  RequestThrottled: { status: 403, problem: 'quota' },
  ResourceNotFoundException: { status: 404, problem: 'not-found' },
  ServiceUnavailable: { status: 503, problem: 'busy' },
  SignatureDoesNotMatch: { status: 403, problem: 'token-invalid' },
  TooManyEntriesInBatchRequest: { legacyCode: `${LEGACY}TooManyEntriesInBatchRequest` },
  UnsupportedOperation: { legacyCode: `${LEGACY}UnsupportedOperation`, problem: 'unsupported' },
} as const satisfies Record<string, ErrorDefinition>

type SqsErrorType = keyof typeof SQS_ERRORS

/** An unlisted problem becomes `InvalidParameterValue`, or `ServiceUnavailable` if its status is 5xx. */
const TYPE_OF_PROBLEM: Partial<Record<ProblemCode, SqsErrorType>> = {
  'unknown-topic': 'QueueDoesNotExist',
  'unknown-queue': 'QueueDoesNotExist',
  'token-missing': 'MissingAuthenticationToken',
  'token-invalid': 'InvalidClientTokenId',
  'token-expired': 'InvalidClientTokenId',
  'not-allowed': 'AccessDenied',
  'forbidden-host': 'AccessDenied',
  'forbidden-origin': 'AccessDenied',
  quota: 'RequestThrottled',
  'limit-reached': 'OverLimit',
  unsupported: 'UnsupportedOperation',
  malformed: 'MalformedInput',
  internal: 'InternalFailure',
  damaged: 'InternalFailure',
}
const MESSAGE_OF_TYPE: Partial<Record<SqsErrorType, string>> = {
  QueueDoesNotExist: 'The specified queue does not exist.',
  MissingAuthenticationToken:
    'The request must be signed. Use the id of an API key as the access key id, and the key as the secret access key.',
}
const QUOTED_CHARS_MAX = 100

export class SqsError extends Error {
  readonly type: SqsErrorType
  readonly code: string
  readonly status: number
  readonly problem: Problem

  constructor(type: SqsErrorType, message = MESSAGE_OF_TYPE[type] ?? type, problem?: Problem) {
    super(message)
    const definition: ErrorDefinition = SQS_ERRORS[type]
    this.type = type
    this.code = definition.legacyCode ?? type
    this.status = definition.status ?? 400
    this.problem = problem ?? new Problem(definition.problem ?? 'invalid', message)
  }

  static of(problem: Problem): SqsError {
    const type =
      TYPE_OF_PROBLEM[problem.code] ?? (problem.status >= 500 ? 'ServiceUnavailable' : 'InvalidParameterValue')
    return new SqsError(type, MESSAGE_OF_TYPE[type] ?? problem.detail, problem)
  }

  get fault(): 'Sender' | 'Receiver' {
    return this.status < 500 ? 'Sender' : 'Receiver'
  }

  /** Whether the same request can succeed later, such as after a failover. */
  get isTransient(): boolean {
    return this.type === 'ServiceUnavailable'
  }
}

export function throwIfProblem(problem: Problem | null): void {
  if (problem !== null) throw SqsError.of(problem)
}

/** Returns a caught `SqsError`, and rethrows any other error. */
export function asSqsError(error: unknown): SqsError {
  if (error instanceof SqsError) return error
  throw error
}

/** Shortens a client's text for use in an error message. */
export function shorten(text: string): string {
  return text.length > QUOTED_CHARS_MAX ? `${text.slice(0, QUOTED_CHARS_MAX).toWellFormed()}...` : text
}

export function invalidParameter(name: string, value: string | number, reason: string): SqsError {
  const message = `Value ${shorten(String(value))} for parameter ${name} is invalid. Reason: ${reason}`
  return new SqsError('InvalidParameterValue', message)
}

export function missingParameter(name: string): SqsError {
  return new SqsError('MissingParameter', `The request must contain the parameter ${name}.`)
}
