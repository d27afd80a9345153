// Checks that every script in `transcripts/` produces its recorded output. To update the recordings, run
// `NARU_REWRITE=1 bun test test/core/cluster/raft/transcripts.test.ts` and review the diff before committing it.

import { describe, expect, test } from 'bun:test'
import { Glob } from 'bun'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { runTranscript } from './transcript.ts'

const FOLDER = join(import.meta.dir, 'transcripts')
const rewrite = process.env['NARU_REWRITE'] === '1'
const transcriptFiles = [...new Glob('*.txt').scanSync(FOLDER)].sort()

describe('Raft transcripts', () => {
  test('finds more than ten transcript files', () => expect(transcriptFiles.length).toBeGreaterThan(10))

  test.each(transcriptFiles)(
    'running the Raft scenario in %s produces the expected output stored in that file',
    (story) => {
      const path = join(FOLDER, story)
      const written = readFileSync(path, 'utf8')
      const now = runTranscript(written)
      if (rewrite) writeFileSync(path, now)
      else expect(now).toBe(written)
    },
  )
})
