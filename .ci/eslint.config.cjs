// The scripts of a page are joined into one, so each uses top-level names that others define.
module.exports = [
  require('@eslint/js').configs.recommended,
  { files: ['**/*.js'], languageOptions: { sourceType: 'script' } },
  { rules: { 'no-undef': 'off', 'no-unused-vars': ['error', { vars: 'local' }] } },
]
