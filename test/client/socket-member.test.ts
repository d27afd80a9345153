import { afterEach, beforeEach, expect, jest, mock, test } from 'bun:test'
import { WebSocketMemberChannel } from '../../src/client/feeds/socket-member.ts'

beforeEach(() => void jest.useFakeTimers())
afterEach(() => void jest.useRealTimers())

test('a channel without a commit in flight is drained at once', () => {
  const onDrained = mock()
  new WebSocketMemberChannel('s', () => {}).drain(onDrained)
  expect(onDrained).toHaveBeenCalledTimes(1)
})

test('a channel is drained by the response to its commit, and by no other', async () => {
  const channel = new WebSocketMemberChannel('s', () => {})
  const onDrained = mock()
  const committed = channel.commit({ cursor: '0.1', offsets: [] })
  channel.drain(onDrained)
  channel.onAcknowledged('release')
  expect(onDrained).not.toHaveBeenCalled()
  channel.onAcknowledged('commit')
  expect(onDrained).toHaveBeenCalledTimes(1)
  channel.end(new Error('drained'))
  expect(jest.getTimerCount()).toBe(0)
  await committed
})

test('a channel waits three seconds for a commit that gets no response', () => {
  const channel = new WebSocketMemberChannel('s', () => {})
  const onDrained = mock()
  void channel.commit({ cursor: '0.1', offsets: [] })
  channel.drain(onDrained)
  jest.advanceTimersByTime(2_999)
  expect(onDrained).not.toHaveBeenCalled()
  jest.advanceTimersByTime(1)
  expect(onDrained).toHaveBeenCalledTimes(1)
})

test.each([
  [3, ',"revocation":3'],
  [undefined, ''],
])('a release names the revocation %p only if the broker has numbered it', (revocation, field) => {
  const sent = []
  new WebSocketMemberChannel('s', (message) => sent.push(JSON.stringify(message))).release(revocation)
  expect(sent).toEqual([`{"op":"release","id":"release","sub":"s"${field}}`])
})
