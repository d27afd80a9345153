// Runs the programs of the Python guide. `test/nightly/languages.test.ts` runs them for longer, and also those for Go.

import { testLanguagePrograms } from './language-programs.ts'

testLanguagePrograms('python', 'short')
