// The API reference at `/docs`, which runs Swagger UI on this broker's OpenAPI document. The server URL is inserted
// here because only the browser knows the address at which it reaches the broker.

declare const SwaggerUIBundle: (options: Record<string, unknown>) => void

/** The parts of Swagger UI's plugin API that this page uses. */
interface PluginSystem {
  React: { createElement(component: unknown, props: object): unknown }
  fn: { resolveSubtree: (spec: { paths: Record<string, unknown> }, path: string[], options: unknown) => unknown }
}
interface OperationsByTag {
  keys(): Iterable<string>
  filter(isKept: (operations: unknown, tag: string) => boolean): OperationsByTag
}
interface OperationsProps {
  specSelectors: { taggedOperations(): OperationsByTag }
}

/** Renders one list per tag. Of a long list, Swagger UI renders only the visible rows, which defeats the browser's search. */
function splitByTag(list: unknown, { React }: PluginSystem): (props: OperationsProps) => unknown[] {
  return (props) => {
    const all = props.specSelectors.taggedOperations()
    return Array.from(all.keys(), (key) => {
      const taggedOperations = (): OperationsByTag => all.filter((_, tag) => tag === key)
      return React.createElement(list, { ...props, key, specSelectors: { ...props.specSelectors, taggedOperations } })
    })
  }
}

/** Hides the other paths from the resolver. It parses all that it is given whenever an operation opens, which takes seconds. */
function resolveOnePath({ fn: { resolveSubtree } }: PluginSystem): Pick<PluginSystem, 'fn'> {
  return {
    fn: {
      resolveSubtree(spec, path, options) {
        const paths = path[0] === 'paths' ? { [path[1]]: spec.paths[path[1]] } : {}
        return resolveSubtree({ ...spec, paths }, path, options)
      },
    },
  }
}

async function show(): Promise<void> {
  const response = await fetch('openapi.json')
  const description = (await response.json()) as Record<string, unknown>
  SwaggerUIBundle({
    dom_id: '#reference',
    spec: { ...description, servers: [{ url: new URL('.', document.baseURI).href.slice(0, -1) }] },
    plugins: [{ wrapComponents: { operations: splitByTag } }, resolveOnePath],
    deepLinking: true,
    docExpansion: 'list',
    defaultModelsExpandDepth: 0,
    tryItOutEnabled: true,
    // Disable the validator, which would send a request to an external service.
    validatorUrl: null,
  })
}

/** Tracks the system colour scheme, because Swagger UI enables its dark mode through a CSS class. */
const dark = matchMedia('(prefers-color-scheme: dark)')
const applyColorScheme = (): boolean => document.documentElement.classList.toggle('dark-mode', dark.matches)
dark.addEventListener('change', applyColorScheme)
applyColorScheme()
void show()
