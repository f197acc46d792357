export default {
  compilerOptions: {
    runes: true,
    // The default hash depends on the file's path. This one is the same in every checkout, so that all of them build
    // the same bytes.
    cssHash: ({ css, hash }) => `s${hash(css)}`,
  },
};
