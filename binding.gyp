# npm runs node-gyp for a package that has this file, and this file runs native/install.sh. npm 12 does so only if the user
# allows it. "ostraka build" runs the same script.
#
# It takes the place of an "install" script. If package.json has a script named build, install, preinstall, postinstall, prepare or
# prepack, "npm install -g GIT_URL" runs a second npm in its temporary clone. That npm inherits -g, and replaces the package that is being
# installed with a link to the clone, which is then deleted.
{
  # This runs before make is needed, so that it can report a missing make.
  "variables": {"checked": "<!(sh native/install.sh check)"},
  "targets": [
    {
      "target_name": "ostraka",
      "type": "none",
      "actions": [
        {
          "action_name": "build",
          "inputs": [],
          "outputs": ["<(PRODUCT_DIR)/never-created"],
          "action": ["sh", "native/install.sh"]
        }
      ]
    }
  ]
}
