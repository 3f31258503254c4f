// Rules for `.ci/lint`, which installs these packages and names their folder in NODE_PATH.
const js = require('@eslint/js');
const globals = require('globals');

module.exports = [
  js.configs.recommended,
  { files: ['src/api/page/**'], languageOptions: { globals: globals.browser } },
  // Scripts that drive a browser also contain functions that run in it.
  { ignores: ['src/api/page/**'], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
  { files: ['tests/**/*.js'], languageOptions: { sourceType: 'commonjs' } },
];
