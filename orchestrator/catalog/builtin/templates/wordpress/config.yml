name: WordPress
description: Blog and website with its own MariaDB database
category: Web
projectURL: https://wordpress.org
