// A tab bar in which each tab is a link with its own URL.

import { useEffect, useRef } from 'preact/hooks'

interface Tab {
  readonly title: string
  readonly link: string
  readonly isCurrent: boolean
}

export function Tabs({ label, tabs }: { label: string; tabs: readonly Tab[] }) {
  const strip = useRef<HTMLElement>(null)
  const current = tabs.find(({ isCurrent }) => isCurrent)?.title
  // Scroll the current tab into view, because a narrow screen shows only some of the tabs.
  useEffect(() => {
    strip.current!.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest', inline: 'center' })
  }, [current])
  return (
    <nav class="tabs" aria-label={label} ref={strip}>
      {tabs.map(({ title, link, isCurrent }) => (
        <a key={title} href={link} aria-current={isCurrent ? 'page' : undefined}>
          {title}
        </a>
      ))}
    </nav>
  )
}
