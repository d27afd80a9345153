// Encodes forwarded commands as JSON: `{id, command}` to the controller and `{id, answer}` in response.
//
// This is the only decoder of these messages. A peer is authenticated by the cluster secret, but may run another
// version or be faulty. The type and bounds of every field are therefore validated here, so that the state machine sees
// only well-formed commands. An unrecognized kind, as sent by a newer version, is `unknown` and gets no response. A
// known kind with an invalid field is `malformed` and closes the sender's channel.

import { schema, type SchemasByKind } from '../../foundation/base/index.ts'
import { InvalidPeerMessageError, type RequestFormat } from '../../foundation/ports/index.ts'
import { CLUSTER_REPLIES, FORWARDED_CLUSTER_COMMANDS } from '../metadata/index.ts'
import {
  type ControllerResponse,
  type ControllerCommand,
  QUORUM_COMMANDS,
  QUORUM_REPLIES,
  UPGRADE_COMMANDS,
} from './commands.ts'

const { findInvalidFieldByKind, isCount, isObject, oneOf, parseJson } = schema

export type ControllerForwardingMessage = { readonly id: number } & (
  { readonly command: ControllerCommand } | { readonly answer: ControllerResponse }
)

export type ForwardingMessageDecodeResult =
  { kind: 'message'; message: ControllerForwardingMessage } | { kind: 'unknown' } | { kind: 'malformed'; why: string }

const COMMANDS = { ...FORWARDED_CLUSTER_COMMANDS, ...QUORUM_COMMANDS, ...UPGRADE_COMMANDS }
const REPLIES = { ...CLUSTER_REPLIES, ...QUORUM_REPLIES }

const REFUSED_WHY = oneOf('not-controller', 'closing', 'no-space', 'busy')

const encoder = new TextEncoder()

export const forwardMessageCodec = {
  encode(message: ControllerForwardingMessage): Uint8Array {
    return encoder.encode(JSON.stringify(message))
  },

  decode(bytes: Uint8Array): ForwardingMessageDecodeResult {
    const value = parseJson(bytes)
    if (value === undefined) return malformed('invalid JSON')
    if (!isObject(value) || !isCount(value['id'])) return malformed('the id field is missing')
    const id = value['id']
    if ('command' in value) {
      const command = validateByKind(value['command'], COMMANDS)
      return typeof command === 'string'
        ? toDecodeFailure(command)
        : { kind: 'message', message: { id, command: command as unknown as ControllerCommand } }
    }
    const answer = validateResponse(value['answer'])
    return typeof answer === 'string' ? toDecodeFailure(answer) : { kind: 'message', message: { id, answer } }
  },
}

export const FORWARD_FORMAT: RequestFormat<ControllerForwardingMessage> = {
  subject: 'forward',
  channel: 'control',
  encode: (message) => [forwardMessageCodec.encode(message)],
  validate([bytes], message) {
    const decoded = forwardMessageCodec.decode(bytes)
    if (decoded.kind !== 'message')
      throw new InvalidPeerMessageError(decoded.kind === 'unknown' ? 'the kind is unknown' : decoded.why)
    // JSON turns such a number into null, which resets a setting.
    if ('command' in message && hasNonFiniteNumber(message.command))
      throw new InvalidPeerMessageError('a number is not finite')
  },
}

function hasNonFiniteNumber(command: ControllerCommand): boolean {
  const values: unknown[] = [command]
  for (const value of values)
    if (typeof value === 'object' && value !== null) for (const part of Object.values(value)) values.push(part)
  return values.some((value) => typeof value === 'number' && !Number.isFinite(value))
}

/**
 * Returns `value` if it is valid. Otherwise returns the name of the invalid field, or an empty string if the kind is
 * unknown.
 */
function validateByKind(value: unknown, schemas: SchemasByKind): Record<string, unknown> | string {
  if (!isObject(value) || typeof value['kind'] !== 'string') return 'kind'
  if (!Object.hasOwn(schemas, value['kind'])) return ''
  return findInvalidFieldByKind(value, schemas) ?? value
}

function validateResponse(response: unknown): ControllerResponse | string {
  if (!isObject(response)) return 'answer'
  switch (response['kind']) {
    case 'unknown-outcome':
      return { kind: 'unknown-outcome' }
    case 'refused':
      return REFUSED_WHY(response['why']) ? (response as unknown as ControllerResponse) : 'why of refused'
    case 'decided': {
      const reply = validateByKind(response['reply'], REPLIES)
      if (typeof reply === 'string') return reply
      if (!isCount(response['end'])) return 'end of decided'
      return response as unknown as ControllerResponse
    }
    default:
      return ''
  }
}

function toDecodeFailure(member: string): ForwardingMessageDecodeResult {
  return member === '' ? { kind: 'unknown' } : malformed(`${member} is invalid or unsupported by this version`)
}

function malformed(why: string): ForwardingMessageDecodeResult {
  return { kind: 'malformed', why }
}
