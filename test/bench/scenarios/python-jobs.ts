// Compares the Python client with Celery on Redis. Both servers sync every write, and both workers acknowledge a job
// after its handler has returned.

import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { PYTHON } from '../../support/python.ts'
import { VERSIONS } from '../runner/install.ts'
import { runCommand } from '../runner/processes.ts'
import type { Metric } from '../runner/results.ts'
import type { ComparisonRun } from '../runner/run.ts'
import { withSlowSyncs } from '../runner/systems.ts'
import { SIZE_LABELS } from './defaults.ts'
import { SLOW_SYNC_MS } from './throughput.ts'

/** The number of jobs in a round, for each second of `--seconds`. */
const JOBS_PER_SECOND = 400

interface Program {
  readonly name: string
  /** Runs one round, and returns the figures that python_jobs.py lists. */
  measure(concurrency: number | 'default'): Promise<number[]>
}

function rate(label: string, unit = 'jobs/s'): Metric {
  return { section: 'Python', label, unit, better: 'higher', isCharted: false }
}

export async function comparePythonJobs(run: ComparisonRun): Promise<void> {
  const programs = await preparePrograms(run, 1)
  for (const concurrency of [1, 16]) {
    const labels = [`Process jobs, ${concurrency} at a time`, ...(concurrency === 1 ? [] : ['Send jobs, 1 at a time'])]
    await run.interleave(
      labels.map((label) => rate(label)),
      programs,
      (program) => program.measure(concurrency),
    )
  }
}

export async function comparePythonDefaults(run: ComparisonRun): Promise<void> {
  for (const size of [1, 3] as const) {
    const programs = await preparePrograms(run, size)
    const where = SIZE_LABELS[size]
    const samples = await run.sample(`Python at its defaults, ${where}`, programs, (one) => one.measure('default'))
    const metrics: Metric[] = [
      rate(`One worker at its defaults, ${where}`),
      rate(`One send at a time, ${where}`, 'sends/s'),
      { ...rate(`From a send to its handler on an idle queue, ${where}`, 'median ms'), better: 'lower' },
    ]
    run.addRows(metrics, samples, programs, ({ name }) => name)
    await run.stopDeployments()
  }
}

/** Compares `JobQueue` with `Worker`. With `--beside`, that runs on the other executable, with the client in `python` under `--beside-client`. */
export async function comparePythonSlowSyncs(run: ComparisonRun): Promise<void> {
  const { naru, beside } = run.options
  const workers = [
    { name: '`JobQueue`', program: 'naru-queue', system: naru },
    { name: beside === null ? '`Worker`' : `\`Worker\` of ${beside.name}`, program: 'naru', system: beside ?? naru },
  ]
  const measure = async ({ program, system }: (typeof workers)[number]): Promise<number[]> => {
    const { url } = await run.deploy(withSlowSyncs(system, SLOW_SYNC_MS), 1, 'synced')
    return runRound(run, [program, url], 1, 1, { OTHER_CLIENT: join(dirname(system.client!), 'python') })
  }
  for (const worker of workers) await measure(worker)
  await run.interleave([rate(`One worker at its defaults, ${SLOW_SYNC_MS} ms syncs`)], workers, measure)
}

async function runRound(
  { options: { dataFolder, seconds } }: ComparisonRun,
  server: readonly string[],
  size: number,
  concurrency: number | 'default',
  env: Record<string, string>,
): Promise<number[]> {
  const result = join(dataFolder, `${crypto.randomUUID()}.json`)
  const sizes = [size, concurrency, Math.ceil(seconds * JOBS_PER_SECOND)].map(String)
  await runCommand([PYTHON, join(import.meta.dir, 'python_jobs.py'), ...server, ...sizes, result], {
    env,
  })
  return Bun.file(result).json()
}

async function preparePrograms(run: ComparisonRun, size: 1 | 3): Promise<Program[]> {
  const { tools } = run.options
  // Redis acknowledges a write before it replicates it, so it has no equal durability on three servers.
  const systems = size === 1 ? run.select('redis') : run.select()
  const celery = join(tools.cache, `celery-${VERSIONS.celery}`)
  if (systems.length > 1 && !existsSync(celery))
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
  const programs = await Array.fromAsync(systems, async (system): Promise<Program> => {
    const { url } = await run.deploy(system, size, 'synced')
    const isNaru = system.protocol === 'naru'
    // A topic with a replica on each broker can be created only when all have joined.
    if (isNaru) await (await run.createTopic(system, size, 'synced'))[Symbol.asyncDispose]()
    return {
      name: isNaru ? system.name : `Celery ${VERSIONS.celery}`,
      measure: (concurrency) =>
        runRound(run, isNaru ? ['naru', url] : ['celery', url.replace(/^http/, 'redis')], size, concurrency, {
          PYTHONPATH: celery,
        }),
    }
  })
  // Only Naru compiles code at run time, so only it gets a round to warm up.
  await programs[0].measure(1)
  return programs
}
