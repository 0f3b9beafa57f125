/** Finds a table's row by the whole text of one of its cells. */
import type { Page } from 'playwright-core'

export const rowOf = (page: Page, text: string) =>
  page.getByRole('row').filter({ has: page.getByText(text, { exact: true }) })

export async function cellsOf(page: Page, text: string): Promise<string> {
  await rowOf(page, text).waitFor()
  return (await rowOf(page, text).getByRole('cell').allTextContents()).join('|')
}
