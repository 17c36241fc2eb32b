import AxeBuilder from '@axe-core/playwright';
import type { Page } from '@playwright/test';

/** An accessibility scan that describes only violations, not each element that passes. */
export function accessibilityScan(page: Page): AxeBuilder {
  // The default mode opens another tab for each scan, which only pages with frames need.
  const hasFrames = page.frames().length > 1;
  return new AxeBuilder({ page })
    .options({ resultTypes: ['violations'] })
    .setLegacyMode(!hasFrames);
}
