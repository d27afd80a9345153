import { expect, test } from 'bun:test'
import { PeerLink } from '../../../src/edge/peer/link.ts'
import type { PeerSocket } from '../../../src/edge/peer/socket.ts'

test('if two processes take turns connecting with the id of a connected broker, both are detected as duplicates', () => {
  const link = new PeerLink({ nodeId: 2, directoryId: 'folder' }, 'first')
  const lane = { lastReceivedAtMs: 0 }
  link.put('control', lane as PeerSocket)
  let verdicts: string[] = []
  for (let nowMs = 0; nowMs < 10_000; nowMs += 500) {
    lane.lastReceivedAtMs = nowMs
    verdicts = ['second', 'third'].map((processId) => link.classifyProcess(processId, nowMs))
  }
  expect(verdicts).toEqual(['twin', 'twin'])
})
