import { expect, mock, test } from 'bun:test'
import {
  InvalidPeerMessageError,
  PEER_MESSAGE_BYTES_MAX,
  RequestChannel,
} from '../../../../src/core/foundation/ports/index.ts'

function open(isUp: boolean) {
  const peers = { send: mock(() => isUp), reportWithheld: mock() }
  const channel = new RequestChannel(peers, {
    subject: 'place',
    channel: 'bulk',
    encode: ({ bytes = 1 }) => [new Uint8Array(bytes)],
    validate(_, { error }) {
      if (error !== undefined) throw error
    },
  })
  return { peers, channel }
}

test.each([
  ['the largest message', 'sent', true, { bytes: PEER_MESSAGE_BYTES_MAX }],
  ['a message without a link', 'unsent', false, {}],
  ['a message above the size limit', 'invalid', true, { bytes: PEER_MESSAGE_BYTES_MAX + 1 }],
  ['a message that the decoder refuses', 'invalid', true, { error: new InvalidPeerMessageError('malformed') }],
])('%s is %s', (_, result, isUp, message) => {
  const { peers, channel } = open(isUp)
  const isValid = result !== 'invalid'
  expect([channel.accepts(message), channel.send(2, message)]).toEqual([isValid, result])
  expect(peers.send).toHaveBeenCalledTimes(isValid ? 1 : 0)
  expect(peers.reportWithheld).toHaveBeenCalledTimes(isValid ? 0 : 1)
})

test('a bug in a decoder is not taken for an invalid message', () => {
  expect(() => open(true).channel.send(2, { error: new TypeError('bug') })).toThrow(TypeError)
})
