// Measures reads through other brokers, on three real brokers with a memory limit of 1 GiB each. It needs Linux, a C
// compiler and HAProxy.
//
//   bun test/bench/forwarding/main.ts [--only round-trips,readers,python] [--beside COMMIT] [--rounds N] [--ways PATTERN]

import { $ } from 'bun'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { binaryPath, createScratchFolder } from '../../support/broker-process.ts'
import { PYTHON_CLIENT } from '../../support/python.ts'
import { releasedBinary } from '../../support/released.ts'
import { comparePythonDrains } from './python-drain.ts'
import { countReaderBytes } from './readers.ts'
import { countRoundTrips } from './round-trips.ts'
import type { Version } from './stage.ts'

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', default: 'round-trips,readers,python' },
    beside: { type: 'string' },
    rounds: { type: 'string', default: '5' },
    ways: { type: 'string', default: '' },
  },
})
using cleanup = new DisposableStack()
const versions: Version[] = [{ name: 'Naru', binary: resolve(binaryPath()), pythonClient: PYTHON_CLIENT }]
if (flags.beside !== undefined) {
  const { folder } = cleanup.adopt(createScratchFolder('older-client'), ({ remove }) => remove())
  await $`git -C ${join(PYTHON_CLIENT, '../..')} archive ${flags.beside}:src/client-python | tar -x -C ${folder}`
  versions.push({ name: flags.beside, binary: await releasedBinary(flags.beside), pythonClient: folder })
}
const MEASUREMENTS = {
  'round-trips': () => Array.fromAsync(versions, countRoundTrips),
  readers: () => Array.fromAsync(versions, (version) => countReaderBytes(version, new RegExp(flags.ways))),
  python: () => comparePythonDrains(versions, Number(flags.rounds)),
}
for (const name of flags.only.split(',')) {
  if (!(name in MEASUREMENTS)) throw new Error(`--only takes ${Object.keys(MEASUREMENTS).join(', ')}, but got ${name}`)
  await MEASUREMENTS[name]()
}
