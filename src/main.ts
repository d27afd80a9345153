// Entry point of the executable. It handles `--version` without loading the CLI, and delegates everything else to it.

import packageJson from '../package.json'

/** A start usually ends within this time. */
const STARTUP_MS = 500

const commit = process.env.NARU_COMMIT ?? ''
const version = commit === '' ? packageJson.version : `${packageJson.version} (${commit})`
const args = process.argv.slice(2)

if (args.length === 1 && args[0] === '--version') {
  process.stdout.write(`${version}\n`)
} else {
  // The executable starts with raised compiler thresholds (scripts/build.ts).
  setTimeout(() => Bun.unsafe.setJITPolicy(1), STARTUP_MS).unref()
  const { runProgram } = await import('./edge/cli/index.ts')
  process.exit(await runProgram(args, version))
}
