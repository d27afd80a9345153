// Checks the links of the documentation pages under /docs.

import { expect, test } from 'bun:test'
import { basename, join } from 'node:path'
import { DOCUMENTATION_PAGES } from '../../support/doc-examples.ts'
import { LATEST_RELEASE } from '../../support/releases.ts'
import { testRequiring } from '../../support/requirements.ts'
import { forEachTarget } from '../target.ts'

const REPOSITORY = join(import.meta.dir, '../../..')

forEachTarget((target) => {
  test('every link in the manual and the runbooks resolves to an existing page and anchor', async () => {
    const pages = new Map<string, string>()
    const left = ['/docs/manual', '/docs/runbooks']
    const anchors: [page: string, anchor: string][] = []
    for (let path = left.pop(); path !== undefined; path = left.pop()) {
      if (pages.has(path)) continue
      const response = await target().fetch(path)
      expect([path, response.status]).toEqual([path, 200])
      const isHtml = response.headers.get('content-type')?.startsWith('text/html') === true
      const html = isHtml ? await response.text() : ''
      pages.set(path, html)
      // Do not crawl the console or the API reference, which scripts render in the browser.
      if (!/^\/docs\/(manual|runbooks)/.test(path)) continue
      for (const [, link] of html.matchAll(/href="([^"]+)"/g)) {
        const { origin, pathname, hash } = new URL(link, `http://here${path}`)
        if (origin !== 'http://here') continue
        left.push(pathname)
        if (hash !== '') anchors.push([pathname, hash.slice(1)])
      }
    }
    expect(pages.size).toBeGreaterThan(20)
    expect(anchors.filter(([page, anchor]) => !pages.get(page)!.includes(`id="${anchor}"`))).toEqual([])
    const listed = [...DOCUMENTATION_PAGES.keys()].filter((page) => !page.endsWith('README.md'))
    expect(listed.filter((page) => !pages.has(`/docs/manual/${basename(page, '.md')}`))).toEqual([])
  })

  testRequiring('git history')(
    'every address under /docs that the latest release names in its source is still served',
    async () => {
      const grep = [
        'git',
        'grep',
        '-ohE',
        '/docs/(manual|runbooks)/[a-z-]+',
        LATEST_RELEASE.commit,
        '--',
        'src',
        'scripts',
      ]
      const paths = new Set(Bun.spawnSync(grep, { cwd: REPOSITORY }).stdout.toString().trim().split('\n'))
      expect(paths.size).toBeGreaterThan(50)
      for (const path of paths) expect([path, (await target().fetch(path)).status]).toEqual([path, 200])
    },
  )

  test('a guide shows the contents of the example files that it links to', async () => {
    expect(await (await target().fetch('/docs/manual/python')).text()).toContain('consumer.stop()')
  })
})
