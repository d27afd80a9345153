// Runs the programs of the Python and Go guides with their published timeouts.

import { describe } from 'bun:test'
import { testLanguagePrograms } from '../e2e/docs/language-programs.ts'

for (const name of ['python', 'go'] as const) describe(name, () => testLanguagePrograms(name, 'full'))
