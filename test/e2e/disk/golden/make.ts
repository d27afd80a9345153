// Generates the golden data folders. Run it once for each commit whose data must stay readable, with the executable of
// that commit, and commit the output:
//
//   NARU_BINARY=path/to/that/naru bun test/e2e/disk/golden/make.ts COMMIT [transactions]

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { BrokerProcess } from '../../../support/broker-process.ts'
import { fill, picture } from './contents.ts'
import { fillTransactions } from './transactions.ts'

const [, , commit, kind = '.'] = process.argv
if (commit === undefined || process.env['NARU_BINARY'] === undefined) throw new Error('say NARU_BINARY and the commit')

for (const end of ['stopped', 'killed']) {
  const folder = mkdtempSync(join(tmpdir(), 'naru-golden-'))
  const broker = await BrokerProcess.start({ data: join(folder, 'data') })
  let seen: unknown
  if (kind === 'transactions') {
    seen = await fillTransactions(broker)
  } else {
    await fill(broker)
    seen = await picture(broker)
  }
  await (end === 'stopped' ? broker.stop() : broker.kill())
  await Bun.write(join(folder, 'picture.json'), JSON.stringify({ madeAt: Date.now(), seen }, null, 1))
  await $`tar -C ${folder} -cSf - data picture.json | gzip -9n > ${join(import.meta.dir, kind, `${commit}-${end}.tar.gz`)}`
  rmSync(folder, { recursive: true })
}
