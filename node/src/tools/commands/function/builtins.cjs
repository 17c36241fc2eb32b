// Modules of Node.js in a bundle: the engine of functions has them as `process.getBuiltinModule`.
const { builtinModules } = require("node:module");

const fromNode = {
  name: "node",
  setup(build) {
    build.onResolve({ filter: /^(?:node:)?[a-z_\d]+(?:\/[a-z]+)?$/ }, ({ path, pluginData }) => {
      if (pluginData === IS_PACKAGE) return undefined;
      const name = path.replace(/^node:/, "");
      // As in Node.js, they go before installed packages of the same name.
      return name !== path || builtinModules.includes(name) ? { path: name, namespace: "node" } : undefined;
    });
    build.onLoad({ filter: /./, namespace: "node" }, ({ path }) => ({
      contents: `module.exports = process.getBuiltinModule(${JSON.stringify(path)});`,
    }));
  },
};
