import { defineConfig } from "vite";

export default defineConfig({
  // The licences of the bundled libraries require their notices.
  esbuild: { legalComments: "eof" },
  build: {
    target: "es2022",
    emptyOutDir: true,
    reportCompressedSize: false,
    modulePreload: { polyfill: false },
    rollupOptions: {
      // Libraries mark modules with "use client", which only matters to server rendering.
      onwarn: (warning, report) => {
        if (warning.code !== "MODULE_LEVEL_DIRECTIVE") report(warning);
      },
    },
  },
});
