// Entry point of the web console at `/`. The console uses only the public API of the broker that served it. It never
// builds HTML from strings, so a record cannot inject code. The content security policy in `pages.ts` enforces this.

import { render } from 'preact'
import { loadCurrentUser } from './api/access.ts'
import { apiKeyVersion } from './api/key.ts'
import { applyTheme } from './preferences.ts'
import { ConsoleApp } from './shell/app.tsx'

applyTheme()
// Load the current user now and again whenever a key is entered.
apiKeyVersion.subscribe(() => void loadCurrentUser())
render(<ConsoleApp />, document.body)
