export { manualPageResponse, pageAnswer, pagePaths } from './pages.ts'
