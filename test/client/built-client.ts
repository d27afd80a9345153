// Builds the client package in `dist/client` if needed. The build is slow, so `scripts/test` runs it once for all tests
// and sets `NARU_CLIENT`. A test that runs without that variable builds the package from the current sources.

import { buildClient } from '../../scripts/compile/client-package.ts'

export async function ensureClientBuilt(): Promise<void> {
  if (process.env['NARU_CLIENT'] === undefined) await buildClient()
}
