import { expect, test } from 'bun:test'
import { Link } from '../../../src/edge/peer/link.ts'
import type { PeerSocket } from '../../../src/edge/peer/socket.ts'

test('detects both duplicate processes of a connected broker if they try to connect alternately', () => {
  const link = new Link({ nodeId: 2, directoryId: 'folder' }, 'first')
  const lane = { heardAtMs: 0 }
  link.put('control', lane as PeerSocket)
  let verdicts: string[] = []
  for (let nowMs = 0; nowMs < 10_000; nowMs += 500) {
    lane.heardAtMs = nowMs
    verdicts = ['second', 'third'].map((processId) => link.judge(processId, nowMs))
  }
  expect(verdicts).toEqual(['twin', 'twin'])
})
