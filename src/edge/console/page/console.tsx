// Entry point of the web console at `/`. The console uses only the public API of the broker that served it. It never
// builds HTML from strings, so a record cannot inject code. The content security policy in `pages.ts` enforces this.

import { render } from 'preact'
import { lookWhoIAm } from './api/access.ts'
import { keysGiven } from './api/key.ts'
import { dress } from './preferences.ts'
import { App } from './shell/app.tsx'

dress()
// Load the current user now and again whenever a key is entered.
keysGiven.subscribe(() => void lookWhoIAm())
render(<App />, document.body)
