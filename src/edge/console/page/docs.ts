// The API reference at `/docs`, which runs Swagger UI on this broker's OpenAPI document. The server URL is inserted
// here because only the browser knows the address at which it reaches the broker.

declare const SwaggerUIBundle: (options: Record<string, unknown>) => void

async function show(): Promise<void> {
  const response = await fetch('openapi.json')
  const description = (await response.json()) as Record<string, unknown>
  SwaggerUIBundle({
    dom_id: '#reference',
    spec: { ...description, servers: [{ url: new URL('.', document.baseURI).href.slice(0, -1) }] },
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
