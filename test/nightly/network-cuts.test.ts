// Cuts the network between four real brokers with nftables, and checks that writes resume. The run takes place in
// network namespaces of its own, so it neither uses nor changes the network of the host.

import { expect } from 'bun:test'
import { join } from 'node:path'
import { testRequiring } from '../support/requirements.ts'

testRequiring(
  'root',
  'unshare',
  'nsenter',
  'ip',
  'nft',
)(
  'writes resume within 15 seconds of a partial, one-way or large-packet cut, and no acknowledged record is lost',
  async () => {
    const command = ['unshare', '--net', process.execPath, join(import.meta.dir, 'network-cuts/run.ts')]
    expect(await Bun.spawn(command, { stdout: 'inherit', stderr: 'inherit' }).exited).toBe(0)
  },
  900_000,
)
