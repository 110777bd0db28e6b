// `import` and `require` share one copy of the code, so they also share its classes.
export * from "./index.js";
