document.getElementById("app").textContent = "The pages are not built.";
