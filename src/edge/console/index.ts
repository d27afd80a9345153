export { manualPageResponse, pageResponse, pagePaths } from './pages.ts'
