// Tests CLI output when standard output is appended to a non-empty file.

import { expect, test } from 'bun:test'
import { openSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createScratchFolder } from '../../support/broker-process.ts'

test('printing empty output does not truncate a file opened for appending', async () => {
  const scratch = createScratchFolder('output')
  try {
    const file = join(scratch.folder, 'records')
    writeFileSync(file, 'precious\n')
    const code = `import { print } from ${JSON.stringify(join(import.meta.dir, '../../../src/edge/cli/output.ts'))}
      await print(''); await print(new Uint8Array()); await print('more\\n'); await print('')`
    const child = Bun.spawn([process.execPath, '-e', code], { stdout: openSync(file, 'a'), stderr: 'inherit' })
    expect(await child.exited).toBe(0)
    expect(readFileSync(file, 'utf8')).toBe('precious\nmore\n')
  } finally {
    scratch.remove()
  }
})
