// The host of a subscription server that shares its process with the tests, whose memory says nothing about its own.

import type { FrameMemoryHost } from '../../src/edge/frontends/subscriptions/frames/frame-memory.ts'

export const UNLIMITED_HOST: FrameMemoryHost = {
  memoryBytes: 2 ** 40,
  borrowers: new Set(),
  residentBytes: () => 0,
  findConnections: (remotes) => Promise.resolve(remotes.map(() => null)),
}
