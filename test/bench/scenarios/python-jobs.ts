// Compares the Python client with Celery on Redis. Both servers sync every write, and both workers acknowledge a job
// after its handler has returned.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { PYTHON } from '../../support/python.ts'
import { VERSIONS } from '../runner/install.ts'
import { runCommand } from '../runner/processes.ts'
import type { Metric } from '../runner/results.ts'
import type { ComparisonRun } from '../runner/run.ts'

/** The number of jobs in a round, for each second of `--seconds`. */
const JOBS_PER_SECOND = 400

export async function comparePythonJobs(run: ComparisonRun): Promise<void> {
  const { tools, dataFolder, seconds } = run.options
  const celery = join(tools.cache, `celery-${VERSIONS.celery}`)
  if (!existsSync(celery))
    await runCommand([
      PYTHON,
      '-m',
      'pip',
      'install',
      '--no-compile',
      '--target',
      celery,
      `celery[redis]==${VERSIONS.celery}`,
    ])
  const contenders = []
  for (const system of run.select('redis')) {
    const { url } = await run.deploy(system, 1, 'synced')
    contenders.push(
      system.protocol === 'naru'
        ? { name: system.name, args: ['naru', url] }
        : { name: `Celery ${VERSIONS.celery}`, args: ['celery', url.replace(/^http/, 'redis')] },
    )
  }
  const measure = async (args: string[], concurrency: number): Promise<number[]> => {
    const result = join(dataFolder, `${crypto.randomUUID()}.json`)
    const sizes = [concurrency, Math.ceil(seconds * JOBS_PER_SECOND)].map(String)
    await runCommand([PYTHON, join(import.meta.dir, 'python_jobs.py'), ...args, ...sizes, result], {
      env: { PYTHONPATH: celery },
    })
    return Bun.file(result).json()
  }
  // Only Naru compiles code at run time, so only it gets a round to warm up.
  await measure(contenders[0].args, 1)
  for (const concurrency of [1, 16]) {
    const labels = [`Process jobs, ${concurrency} at a time`, ...(concurrency === 1 ? [] : ['Send jobs, 1 at a time'])]
    const metrics = labels.map((label): Metric => ({
      section: 'Python',
      label,
      unit: 'jobs/s',
      better: 'higher',
      isCharted: false,
    }))
    await run.interleave(metrics, contenders, ({ args }) => measure(args, concurrency))
  }
}
