import { expect, test } from 'bun:test'

test('the watchdog prints the seed and kills the process if a seed exceeds its CPU time limit', async () => {
  const script = `import { watchSeeds } from ${JSON.stringify(`${import.meta.dir}/watchdog.ts`)}
    const begin = watchSeeds(0.2)
    begin(16)
    begin(17)
    for (;;) await null`
  const child = Bun.spawn([process.execPath, '-e', script], { stdout: 'pipe', timeout: 20_000, killSignal: 'SIGKILL' })
  expect(await child.stdout.text()).toBe('seed 17: exceeded the limit of 0.2 s of CPU time\n')
  expect(await child.exited).not.toBe(0)
})
