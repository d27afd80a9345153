import { expect, mock, test } from 'bun:test'
import { WebSocketMemberChannel } from '../../src/client/feeds/socket-member.ts'

test('a channel without a commit in flight is drained at once', () => {
  const onDrained = mock()
  new WebSocketMemberChannel('s', () => {}).drain(onDrained)
  expect(onDrained).toHaveBeenCalledTimes(1)
})

test('a channel is drained only by the response to its commit', async () => {
  const channel = new WebSocketMemberChannel('s', () => {})
  const onDrained = mock()
  const committed = channel.commit({ cursor: '0.1', offsets: [] })
  channel.drain(onDrained)
  channel.onAcknowledged('release')
  expect(onDrained).not.toHaveBeenCalled()
  channel.onAcknowledged('commit')
  expect(onDrained).toHaveBeenCalledTimes(1)
  await committed
})
