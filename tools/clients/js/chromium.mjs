// Starts the Chromium that the variable CHROMIUM names.
import { chromium } from 'playwright-core'

// Playwright disables these. Chromium reads only the last list of a command line, so ours repeats them.
const disabledByPlaywright = [
  'AimEnabled', 'AvoidCorsURLLoaderRestartOnRedirect', 'AvoidUnnecessaryBeforeUnloadCheckSync', 'DestroyProfileOnBrowserClose',
  'HttpsFirstBalancedModeAutoEnable', 'HttpsUpgrades', 'LensOverlay', 'MediaRouter', 'NetworkTimeServiceQuerying', 'OptimizationHints',
  'PaintHolding', 'PreconnectToSearch', 'SuppressFullscreenFromUnfocusedView', 'ThirdPartyStoragePartitioning',
]

// No page can observe these, and they take two fifths of the CPU time of a navigation: a new frame
// for each document, a spare process, and the toolbar's own web pages.
const costly = ['RenderDocument', 'SpareRendererForSitePerProcess', 'InitialWebUI', 'WebUIOmniboxAimPopup', 'WebUIOmniboxPopup', 'WebUIReloadButton']

export const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM,
  chromiumSandbox: process.getuid?.() !== 0, // it does not work for root
  args: [
    '--disable-quic', '--disable-sync', '--disable-background-networking', '--disable-component-update', '--disable-gpu',
    `--disable-features=${[...disabledByPlaywright, ...costly].join()}`,
  ],
})
