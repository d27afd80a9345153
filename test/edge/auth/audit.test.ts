import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { AuditLog, type AuditEntry } from '../../../src/edge/auth/audit.ts'
import { createScratchFolder } from '../../support/broker-process.ts'

test('the audit log rate-limits each kind of rejection separately and reports the suppressed count', () => {
  const { folder, remove } = createScratchFolder('audit-lines')
  try {
    let nowMs = 0
    const file = join(folder, 'audit.log')
    const audit = new AuditLog(file, () => nowMs, { counter: () => ({ add: () => undefined }) } as never)
    const refused = (code: string, status: number): void => {
      const line: AuditEntry = { principal: 'key:a', address: '127.0.0.1', action: 'fetch', resource: {}, status, code }
      audit.logRejection(line)
    }
    for (let i = 0; i < 50; i++) refused('quota', 429)
    refused('not-allowed', 403)
    nowMs += 1_000
    refused('quota', 429)
    const lines = readFileSync(file, 'utf8').trim().split('\n')
    const told = lines.map((line) => JSON.parse(line) as AuditEntry & { suppressed?: number })
    expect(told.map(({ code }) => code)).toEqual([...Array(10).fill('quota'), 'not-allowed', 'quota'])
    expect(told.at(-1)!.suppressed).toBe(40)
  } finally {
    remove()
  }
})
