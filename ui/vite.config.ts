import { defineConfig } from "vite";

export default defineConfig({
  build: {
    target: "es2022",
    emptyOutDir: true,
    reportCompressedSize: false,
    // This limit is in kB before compression. The browser tests limit the compressed size of the first load.
    chunkSizeWarningLimit: 600,
    modulePreload: { polyfill: false },
    // The licences of the bundled libraries require their notices, and not every library has them in a comment.
    license: { fileName: "licenses.txt" },
    rolldownOptions: {
      output: { comments: { legal: true } },
      // Libraries mark modules with "use client", which only matters to server rendering.
      onwarn: (warning, report) => {
        if (warning.code !== "MODULE_LEVEL_DIRECTIVE") report(warning);
      },
    },
  },
});
