// Tracks whether the window has the width of a phone.

import { signal } from '@preact/signals'

/** This width must match the media queries of the style sheets. */
const query = matchMedia('(max-width: 760px)')

export const isNarrowScreen = signal(query.matches)
query.addEventListener('change', () => (isNarrowScreen.value = query.matches))
