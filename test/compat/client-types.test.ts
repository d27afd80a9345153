// A program that compiles with the client of the latest release also compiles with this build's client.

import { $ } from 'bun'
import { afterAll, expect, test } from 'bun:test'
import { copyFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import { createScratchFolder } from '../support/broker-process.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { testRequiring } from '../support/requirements.ts'

const ROOT = join(import.meta.dir, '../..')
const scratch = createScratchFolder('client-types')
const PROGRAM = join(scratch.folder, 'program.mts')
copyFileSync(join(import.meta.dir, 'meaning/released-program.ts.txt'), PROGRAM)

/** `cancel` and `retry` of `JobQueue` return the job instead of true, as the changelog says. Empty it after a release. */
const DELIBERATE_ERRORS = Array(2).fill(
  "line 113: Type 'JobStatus<Order, string> | null' is not assignable to type 'boolean'",
)

afterAll(scratch.remove)

/** Returns the errors in the program if `naru-client` resolves to `entry`. */
function compile(entry: string): string[] {
  const program = ts.createProgram([PROGRAM], {
    strict: true,
    noEmit: true,
    allowImportingTsExtensions: true,
    target: ts.ScriptTarget.ESNext,
    module: ts.ModuleKind.Preserve,
    types: [],
    paths: { 'naru-client': [entry] },
  })
  const file = program.getSourceFile(PROGRAM)!
  return [...program.getSyntacticDiagnostics(file), ...program.getSemanticDiagnostics(file)].map(
    ({ start = 0, messageText }) => {
      const { line } = file.getLineAndCharacterOfPosition(start)
      return `line ${line + 1}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`
    },
  )
}

testRequiring('git history')(`the program compiles with the client of release ${LATEST_RELEASE.version}`, async () => {
  await $`git -C ${ROOT} archive ${LATEST_RELEASE.commit} src/client src/core openapi/client | tar -x -C ${scratch.folder}`
  symlinkSync(join(ROOT, 'node_modules'), join(scratch.folder, 'node_modules'))
  expect(compile(join(scratch.folder, 'src/client/index.ts'))).toEqual([])
})

test('the program compiles with the client of this build', () => {
  const client = process.env['NARU_CLIENT'] ?? join(ROOT, 'dist/client')
  expect(compile(join(client, 'types/src/client/index.d.ts')).map((error) => error.split('. ')[0])).toEqual(
    DELIBERATE_ERRORS,
  )
})
